import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A worker that releases jobs while a file exists. Arguments: BOOTSTRAP GROUP FILE. */
public final class Outage {
  private Outage() {}

  public static void main(String[] args) {
    Map<String, Object> config =
        Map.of(
            "bootstrap.servers", args[0],
            "group.id", args[1],
            "share.acknowledgement.mode", "explicit");
    StringDeserializer in = new StringDeserializer();
    try (KafkaShareConsumer<String, String> consumer = new KafkaShareConsumer<>(config, in, in)) {
      consumer.subscribe(List.of("jobs"));
      while (true) {
        for (ConsumerRecord<String, String> job : consumer.poll(Duration.ofSeconds(1))) {
          boolean fails = Files.exists(Path.of(args[2]));
          System.out.println((fails ? "failed " : "done ") + job.value());
          consumer.acknowledge(job, fails ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
        }
      }
    }
  }
}
