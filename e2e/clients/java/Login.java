import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Logs in with the Java client, produces the input and consumes it again. See ../README.md. */
public final class Login {
  private static final String SECURITY = "org.apache.kafka.common.security.";

  public static void main(String[] args) throws Exception {
    Properties settings = settings(args[0], args[1]);
    String topic = args[2];
    int count = 0;
    try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
      for (var input = new Scanner(System.in); input.hasNextLine(); count++) {
        producer.send(new ProducerRecord<>(topic, input.nextLine())).get();
      }
    }
    settings.put("group.id", topic);
    settings.put("auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of(topic));
      while (count > 0) {
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
          System.out.println(record.value());
          count--;
        }
      }
      consumer.commitSync();
    }
  }

  private static Properties settings(String broker, String mechanism) throws IOException {
    var settings = new Properties();
    settings.put("bootstrap.servers", broker);
    settings.put("ssl.truststore.type", "PEM");
    settings.put("ssl.truststore.location", "ca.crt");
    if (mechanism.equals("SSL")) {
      settings.put("security.protocol", "SSL");
      settings.put("ssl.keystore.type", "PEM");
      settings.put("ssl.keystore.location", "alice.pem");
      return settings;
    }
    settings.put("security.protocol", "SASL_SSL");
    settings.put("sasl.mechanism", mechanism);
    if (mechanism.equals("OAUTHBEARER")) {
      String url = "file:" + Path.of("token").toAbsolutePath();
      System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", url);
      settings.put("sasl.oauthbearer.token.endpoint.url", url);
      settings.put("sasl.login.callback.handler.class", SECURITY + "oauthbearer.OAuthBearerLoginCallbackHandler");
      settings.put("sasl.jaas.config", SECURITY + "oauthbearer.OAuthBearerLoginModule required;");
    } else {
      String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
      String password = Files.readString(Path.of("password"));
      settings.put("sasl.jaas.config", SECURITY + module + " required username=alice password=\"" + password + "\";");
    }
    return settings;
  }
}
