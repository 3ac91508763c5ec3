import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Turns each transfer into a debit and a credit. Arguments: BOOTSTRAP LEDGER TRANSACTIONAL_ID. */
public final class Transfers {
  private Transfers() {}

  public static void main(String[] args) throws InterruptedException {
    String ledger = args[1];
    Map<String, Object> producerConfig =
        Map.of("bootstrap.servers", args[0], "transactional.id", args[2]);
    Map<String, Object> consumerConfig =
        Map.of(
            "bootstrap.servers", args[0],
            "group.id", ledger,
            "auto.offset.reset", "earliest",
            "enable.auto.commit", false,
            "heartbeat.interval.ms", 1000,
            "session.timeout.ms", 6000);
    StringSerializer out = new StringSerializer();
    StringDeserializer in = new StringDeserializer();
    try (KafkaProducer<String, String> producer = new KafkaProducer<>(producerConfig, out, out);
        KafkaConsumer<String, String> consumer = new KafkaConsumer<>(consumerConfig, in, in)) {
      producer.initTransactions();
      consumer.subscribe(List.of("transfers"));
      while (true) {
        ConsumerRecords<String, String> records = consumer.poll(Duration.ofSeconds(1));
        if (records.isEmpty()) {
          continue;
        }
        producer.beginTransaction();
        try {
          for (ConsumerRecord<String, String> record : records) {
            // id,payer,payee,cents
            String[] f = record.value().split(",");
            producer.send(new ProducerRecord<>(ledger, f[1], f[0] + "," + f[1] + ",-" + f[3]));
            producer.send(new ProducerRecord<>(ledger, f[2], f[0] + "," + f[2] + "," + f[3]));
          }
          producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
          // Most kills should hit an open transaction, and some transactions abort on purpose.
          Thread.sleep(300);
          if (Math.random() > 0.1) {
            producer.commitTransaction();
            continue;
          }
        } catch (KafkaException error) {
          System.err.println("aborting: " + error);
        }
        producer.abortTransaction();
        records.partitions().forEach(p -> consumer.seek(p, records.records(p).get(0).offset()));
      }
    }
  }
}
