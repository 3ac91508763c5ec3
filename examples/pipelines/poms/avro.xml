<!-- Confluent's Avro converter. Maven Central has it only in Apache Pulsar's build, under another package name. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>io.klamm.examples</groupId>
    <artifactId>pipelines</artifactId>
    <version>1</version>
  </parent>
  <artifactId>avro</artifactId>
  <dependencies>
    <!-- It declares a Kafka client that is not in Maven Central. The worker provides that and Jackson. -->
    <dependency>
      <groupId>org.apache.pulsar</groupId>
      <artifactId>kafka-connect-avro-converter-shaded</artifactId>
      <version>2.10.2</version>
      <exclusions>
        <exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion>
      </exclusions>
    </dependency>
    <dependency>
      <groupId>com.google.guava</groupId>
      <artifactId>guava</artifactId>
      <version>33.4.8-jre</version>
    </dependency>
  </dependencies>
  <build>
    <plugins>
      <!-- Adds the manifest that `plugin.discovery=service_load` needs. -->
      <plugin>
        <artifactId>maven-jar-plugin</artifactId>
        <version>3.4.2</version>
        <executions>
          <execution>
            <phase>validate</phase>
            <goals><goal>jar</goal></goals>
            <configuration>
              <classesDirectory>avro</classesDirectory>
              <outputDirectory>${plugins}/avro</outputDirectory>
            </configuration>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>
</project>
