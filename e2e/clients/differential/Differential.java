import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.TreeMap;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Sends the same batches to Klamm and Kafka. Arguments: both loopback ports, a seed, batches of each kind. */
final class Differential {
  private static final TopicPartition VALID = new TopicPartition("valid", 0);
  private static final TopicPartition DEFECTIVE = new TopicPartition("defective", 0);
  private static final int SEARCHES = 500;

  private final Socket socket;
  private final KafkaConsumer<byte[], byte[]> consumer;

  private Differential(int port) throws Exception {
    Map<String, Object> config = Map.of("bootstrap.servers", "127.0.0.1:" + port, "fetch.max.wait.ms", 10);
    try (Admin admin = Admin.create(config)) {
      for (var partition : List.of(VALID, DEFECTIVE)) {
        var topic = new NewTopic(partition.topic(), 1, (short) 1).configs(Map.of("retention.ms", "-1"));
        admin.createTopics(List.of(topic)).all().get();
      }
    }
    consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    // Returns when both partitions have a leader.
    consumer.endOffsets(List.of(VALID, DEFECTIVE));
    socket = new Socket("127.0.0.1", port);
    socket.setSoTimeout(60_000);
    socket.setTcpNoDelay(true);
  }

  public static void main(String[] args) throws Exception {
    var klamm = new Differential(Integer.parseInt(args[0]));
    var kafka = new Differential(Integer.parseInt(args[1]));
    var random = new Random(Long.parseLong(args[2]));
    var batches = new Batches(random);
    var differences = new TreeMap<String, Integer>();
    var defects = Batches.Defect.values();
    int count = Integer.parseInt(args[3]);
    int admitted = 0;
    for (int index = 0; index < count; index++) {
      var valid = batches.next(Batches.Defect.NONE);
      check(kafka.accepts(VALID, valid), "Kafka refuses batch " + index + ": " + valid.label());
      check(klamm.accepts(VALID, valid), "Klamm refuses batch " + index + ": " + valid.label());
      var defective = batches.next(defects[1 + random.nextInt(defects.length - 1)]);
      boolean accepted = klamm.accepts(DEFECTIVE, defective);
      admitted += accepted ? defective.count() : 0;
      if (accepted != kafka.accepts(DEFECTIVE, defective)) {
        differences.merge((accepted ? "only Klamm accepts " : "only Kafka accepts ") + defective.label(), 1, Integer::sum);
      }
    }
    differences.forEach((what, times) -> System.out.println(what + ": " + times));
    check(klamm.read(DEFECTIVE).size() == admitted, "admitted records are missing");
    var records = klamm.read(VALID);
    check(records.equals(kafka.read(VALID)), "the brokers return different records");
    for (int search = 0; search < SEARCHES; search++) {
      long at = random.nextLong(Batches.FIRST_TIMESTAMP - 1000, batches.lastTimestamp() + 1000);
      check(klamm.search(at).equals(kafka.search(at)), "different results for timestamp " + at);
    }
    System.out.printf("%d batches, %d records read, %d searches%n", 2 * count, records.size() + admitted, SEARCHES);
  }

  /** Sends a Produce request of version 7 with the batch as it is. */
  private boolean accepts(TopicPartition partition, Batches.Batch batch) throws IOException {
    var bytes = new ByteArrayOutputStream();
    var out = new DataOutputStream(bytes);
    // Length, API key and version, correlation id, null client and transactional ids.
    for (int field : new int[] {0, 7, 0, -1}) {
      out.writeInt(field);
    }
    out.writeShort(-1);
    out.writeInt(30_000);
    out.writeInt(1);
    out.writeUTF(partition.topic());
    out.writeInt(1);
    out.writeInt(partition.partition());
    out.writeInt(batch.bytes().length);
    out.write(batch.bytes());
    socket.getOutputStream().write(ByteBuffer.wrap(bytes.toByteArray()).putInt(bytes.size() - 4).array());
    var in = new DataInputStream(socket.getInputStream());
    return ByteBuffer.wrap(in.readNBytes(in.readInt())).getShort(18 + partition.topic().length()) == 0;
  }

  /** A hash of each record. Fails on a record that the consumer cannot read, and on a gap. */
  private List<Integer> read(TopicPartition partition) {
    var hashes = new ArrayList<Integer>();
    consumer.assign(List.of(partition));
    consumer.seek(partition, 0);
    long end = consumer.endOffsets(List.of(partition)).get(partition);
    while (hashes.size() < end) {
      var records = consumer.poll(Duration.ofSeconds(60));
      check(!records.isEmpty(), "the consumer is stuck at offset " + hashes.size());
      for (var it : records) {
        check(it.offset() == hashes.size(), "offset " + it.offset() + " in place of " + hashes.size());
        hashes.add(Arrays.deepHashCode(new Object[] {it.timestamp(), it.key(), it.value(), it.headers().toArray()}));
      }
    }
    return hashes;
  }

  private String search(long timestamp) {
    var found = consumer.offsetsForTimes(Map.of(VALID, timestamp)).get(VALID);
    return found == null ? "none" : found.offset() + "@" + found.timestamp();
  }

  private static void check(boolean holds, String problem) {
    if (!holds) {
      throw new AssertionError(problem);
    }
  }
}
