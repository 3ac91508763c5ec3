import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Turns each job, "order,cents", into an invoice. Argument: BOOTSTRAP. */
public final class InvoiceWorker {
  private InvoiceWorker() {}

  public static void main(String[] args) throws InterruptedException {
    Map<String, Object> config =
        Map.of(
            "bootstrap.servers", args[0],
            "group.id", "workers",
            "share.acknowledgement.mode", "explicit",
            // Take few jobs at a time, so that the other workers get the rest.
            "share.acquire.mode", "record_limit",
            "max.poll.records", 10);
    StringDeserializer in = new StringDeserializer();
    StringSerializer out = new StringSerializer();
    try (var jobs = new KafkaShareConsumer<>(config, in, in);
        var invoices = new KafkaProducer<>(Map.of("bootstrap.servers", args[0]), out, out)) {
      jobs.subscribe(List.of("jobs"));
      while (true) {
        // The next poll sends the acknowledgements.
        for (ConsumerRecord<String, String> job : jobs.poll(Duration.ofSeconds(1))) {
          jobs.acknowledge(job, process(job.value(), invoices));
        }
      }
    }
  }

  private static AcknowledgeType process(String job, KafkaProducer<String, String> invoices)
      throws InterruptedException {
    if (job == null || !job.matches("\\w+,\\d+")) {
      // Another attempt cannot help, so the job goes to the dead-letter topic.
      return AcknowledgeType.REJECT;
    }
    String[] fields = job.split(",");
    String invoice = "order " + fields[0] + " owes " + fields[1] + " cents";
    try {
      // A job can run twice. With the order as its key, the second invoice replaces the first.
      invoices.send(new ProducerRecord<>("invoices", fields[0], invoice)).get();
      return AcknowledgeType.ACCEPT;
    } catch (ExecutionException error) {
      System.err.println("will retry " + job + ": " + error.getCause());
      return AcknowledgeType.RELEASE;
    }
  }
}
