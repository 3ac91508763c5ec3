import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Share consumers that report their numbered jobs. Arguments: BOOTSTRAP WORKERS. */
public final class Jobs {
  private Jobs() {}

  public static void main(String[] args) {
    for (int index = 0; index < Integer.parseInt(args[1]); index++) {
      Map<String, Object> config =
          Map.of(
              "bootstrap.servers", args[0],
              "group.id", "workers",
              "max.poll.records", 150,
              "share.acknowledgement.mode", "explicit",
              "share.acquire.mode", index % 2 == 0 ? "record_limit" : "batch_optimized");
      new Thread(() -> work(config)).start();
    }
  }

  private static void work(Map<String, Object> config) {
    StringDeserializer in = new StringDeserializer();
    try (KafkaShareConsumer<String, String> consumer = new KafkaShareConsumer<>(config, in, in)) {
      consumer.subscribe(List.of("jobs"));
      while (true) {
        long polledAt = System.nanoTime();
        Map<Integer, List<String>> accepted = new HashMap<>();
        for (ConsumerRecord<String, String> job : consumer.poll(Duration.ofSeconds(1))) {
          AcknowledgeType outcome =
              outcome(Integer.parseInt(job.value()), job.deliveryCount().orElseThrow());
          consumer.acknowledge(job, outcome);
          if (outcome == AcknowledgeType.ACCEPT) {
            accepted.computeIfAbsent(job.partition(), key -> new ArrayList<>()).add(job.value());
          }
        }
        for (List<String> jobs : accepted.values()) {
          // Most kills should hit a worker that holds locks and has not processed the jobs yet.
          Thread.sleep(jobs.size());
          report("processed", polledAt, jobs);
        }
        for (var result : consumer.commitSync(Duration.ofSeconds(10)).entrySet()) {
          List<String> jobs = accepted.get(result.getKey().partition());
          if (jobs != null && result.getValue().isEmpty()) {
            report("confirmed", System.nanoTime(), jobs);
          }
        }
      }
    } catch (InterruptedException | RuntimeException error) {
      error.printStackTrace();
      System.exit(1);
    }
  }

  private static AcknowledgeType outcome(int job, short attempt) {
    if (job % 1000 == 0) {
      return AcknowledgeType.REJECT;
    }
    boolean fails = job % 5000 == 1 || (job % 100 == 2 && attempt == 1);
    return fails ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
  }

  /** On Linux, the monotonic clock is the same in all processes. The dot marks a complete line. */
  private static void report(String event, long nanos, List<String> jobs) {
    System.out.println(event + " " + nanos + " " + String.join(" ", jobs) + ".");
  }
}
