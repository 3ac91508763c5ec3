import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Share consumers that report their numbered jobs. Arguments: BOOTSTRAP WORKERS. */
public final class Jobs {
  /** Workers sometimes stall for longer than a failover takes, with fetched jobs in memory. */
  private static final int STALL_MS = 15_000;

  private static final int POLLS_PER_STALL = 100;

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
      Arrivals arrivals = new Arrivals(consumer);
      Random random = new Random();
      while (true) {
        if (random.nextInt(POLLS_PER_STALL) == 0) {
          Thread.sleep(STALL_MS);
        }
        arrivals.beforePoll();
        Map<Integer, List<String>> accepted = new HashMap<>();
        for (ConsumerRecord<String, String> job : consumer.poll(Duration.ofSeconds(1))) {
          AcknowledgeType outcome =
              outcome(Integer.parseInt(job.value()), job.deliveryCount().orElseThrow());
          consumer.acknowledge(job, outcome);
          if (outcome == AcknowledgeType.ACCEPT) {
            accepted.computeIfAbsent(job.partition(), key -> new ArrayList<>()).add(job.value());
          }
        }
        for (var jobs : accepted.entrySet()) {
          // Most kills should hit a worker that holds locks and has not processed the jobs yet.
          Thread.sleep(jobs.getValue().size());
          report("processed", arrivals.earliest(jobs.getKey()), jobs.getValue());
        }
        for (var result : consumer.commitSync(Duration.ofSeconds(10)).entrySet()) {
          List<String> jobs = accepted.get(result.getKey().partition());
          if (jobs != null && result.getValue().isEmpty()) {
            report("confirmed", System.nanoTime(), jobs);
          }
        }
      }
    } catch (InterruptedException | ReflectiveOperationException | RuntimeException error) {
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

  /**
   * Tells how early the records of a poll can have arrived from the broker.
   *
   * <p>A consumer fetches from all brokers at once, and keeps what one poll cannot return. A later
   * poll returns those records even if their broker has died and another worker has finished them.
   * No public method shows that buffer.
   */
  private static final class Arrivals {
    private final Object buffer;
    private final Method bufferedPartitions;

    /** For each partition with buffered records, when it was last seen without any. */
    private Map<Integer, Long> emptyAt = Map.of();

    private long polledAt = System.nanoTime();

    Arrivals(KafkaShareConsumer<?, ?> consumer) throws ReflectiveOperationException {
      buffer = field(field(consumer, "delegate"), "fetchBuffer");
      bufferedPartitions = buffer.getClass().getDeclaredMethod("bufferedPartitions");
      bufferedPartitions.setAccessible(true);
    }

    void beforePoll() throws ReflectiveOperationException {
      long now = System.nanoTime();
      Map<Integer, Long> buffered = new HashMap<>();
      for (Object id : (Set<?>) bufferedPartitions.invoke(buffer)) {
        int partition = ((TopicIdPartition) id).partition();
        buffered.put(partition, earliest(partition));
      }
      emptyAt = buffered;
      polledAt = now;
    }

    long earliest(int partition) {
      return emptyAt.getOrDefault(partition, polledAt);
    }

    private static Object field(Object owner, String name) throws ReflectiveOperationException {
      Field field = owner.getClass().getDeclaredField(name);
      field.setAccessible(true);
      return field.get(owner);
    }
  }
}
