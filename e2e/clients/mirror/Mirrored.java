import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.TreeMap;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Writes transactions to "payments" and the compacted "balances", and compares two clusters.
 *
 * <p>Arguments: {@code load BOOTSTRAP ID CODEC}, which prints the name of each committed
 * transaction until its input is closed, or {@code compare SOURCE COPY}.
 */
public final class Mirrored {
  private static final int PARTITIONS = 3;

  private Mirrored() {}

  public static void main(String[] args) throws Exception {
    if (args[0].equals("load")) {
      AtomicBoolean isStopping = new AtomicBoolean();
      Thread load = new Thread(() -> load(args[1], args[2], args[3], isStopping));
      load.start();
      System.in.readAllBytes();
      isStopping.set(true);
      load.join();
    } else {
      compare(args[1], args[2]);
    }
  }

  private static void load(String bootstrap, String id, String codec, AtomicBoolean isStopping) {
    Map<String, Object> config =
        Map.of("bootstrap.servers", bootstrap, "transactional.id", id, "compression.type", codec);
    Random random = new Random();
    while (!isStopping.get()) {
      StringSerializer text = new StringSerializer();
      try (KafkaProducer<String, String> producer = new KafkaProducer<>(config, text, text)) {
        producer.initTransactions();
        while (!isStopping.get()) {
          transact(producer, random);
        }
      } catch (KafkaException | InterruptedException error) {
        System.err.println("starting a new producer: " + error);
      }
    }
  }

  private static void transact(KafkaProducer<String, String> producer, Random random)
      throws InterruptedException {
    String name = Long.toHexString(random.nextLong());
    producer.beginTransaction();
    for (int index = 0; index < 12; index++) {
      ProducerRecord<String, String> payment =
          new ProducerRecord<>("payments", index % PARTITIONS, "p" + index, name);
      payment.headers().add("step", ("step " + index).getBytes(StandardCharsets.UTF_8));
      producer.send(payment);
      String balance = random.nextInt(10) == 0 ? null : name;
      producer.send(new ProducerRecord<>("balances", "account-" + random.nextInt(500), balance));
    }
    producer.flush();
    Thread.sleep(random.nextInt(100));
    if (random.nextInt(4) == 0) {
      producer.abortTransaction();
    } else {
      producer.commitTransaction();
      System.out.println(name);
    }
  }

  private static void compare(String source, String copy) {
    long[] counts = new long[4];
    for (int index = 0; index < PARTITIONS; index++) {
      TopicPartition payments = new TopicPartition("payments", index);
      counts[0] += expectSame(payments, read(source, payments, false), read(copy, payments, false));
      counts[1] += expectSame(payments, read(source, payments, true), read(copy, payments, true));
      TopicPartition balances = new TopicPartition("balances", index);
      List<ConsumerRecord<String, String>> original = read(source, balances, true);
      counts[2] += expectSame(balances, latest(original), latest(read(copy, balances, true)));
      counts[3] += original.size();
    }
    System.out.printf(
        "%d payments, %d of them aborted; %d balances in %d records%n",
        counts[0], counts[0] - counts[1], counts[2], counts[3]);
  }

  /** Keeps the last record of each key, unless that is a tombstone. */
  private static List<ConsumerRecord<String, String>> latest(
      List<ConsumerRecord<String, String>> records) {
    Map<String, ConsumerRecord<String, String>> byKey = new TreeMap<>();
    records.forEach(record -> byKey.put(record.key(), record));
    return byKey.values().stream().filter(record -> record.value() != null).toList();
  }

  private static int expectSame(
      TopicPartition partition,
      List<ConsumerRecord<String, String>> source,
      List<ConsumerRecord<String, String>> copy) {
    for (int index = 0; index < Math.max(source.size(), copy.size()); index++) {
      String expected = describe(source, index);
      String found = describe(copy, index);
      if (!expected.equals(found)) {
        throw new IllegalStateException(partition + " has " + found + ", not " + expected);
      }
    }
    return source.size();
  }

  private static String describe(List<ConsumerRecord<String, String>> records, int index) {
    if (index >= records.size()) {
      return "no more records";
    }
    ConsumerRecord<String, String> record = records.get(index);
    return Arrays.asList(
            record.offset(), record.timestamp(), record.key(), record.value(), record.headers())
        .toString();
  }

  private static List<ConsumerRecord<String, String>> read(
      String bootstrap, TopicPartition partition, boolean isCommitted) {
    Map<String, Object> config = new HashMap<>();
    config.put("bootstrap.servers", bootstrap);
    config.put("isolation.level", isCommitted ? "read_committed" : "read_uncommitted");
    config.put("auto.offset.reset", "earliest");
    StringDeserializer text = new StringDeserializer();
    List<ConsumerRecord<String, String>> records = new ArrayList<>();
    try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(config, text, text)) {
      consumer.assign(List.of(partition));
      long end = consumer.endOffsets(List.of(partition)).get(partition);
      while (consumer.position(partition) < end) {
        consumer.poll(Duration.ofMillis(200)).forEach(records::add);
      }
    }
    return records;
  }
}
