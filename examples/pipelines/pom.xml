<!-- `mvn -q` downloads the jars of each module into plugins/NAME. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>io.klamm.examples</groupId>
  <artifactId>pipelines</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <modules>
    <module>poms/avro.xml</module>
    <module>poms/debezium.xml</module>
    <module>poms/iceberg.xml</module>
  </modules>
  <properties>
    <plugins>${project.basedir}/../plugins</plugins>
    <project.build.outputTimestamp>2026-01-01T00:00:00Z</project.build.outputTimestamp>
  </properties>
  <build>
    <defaultGoal>validate dependency:copy-dependencies</defaultGoal>
    <plugins>
      <plugin>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.11.0</version>
        <configuration>
          <outputDirectory>${plugins}/${project.artifactId}</outputDirectory>
          <includeScope>runtime</includeScope>
          <!-- The worker provides these. -->
          <excludeGroupIds>org.apache.kafka,org.slf4j</excludeGroupIds>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>
