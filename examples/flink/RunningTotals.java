import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.Optional;
import java.util.stream.Stream;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** Emits each order with its customer's running total. Arguments: BOOTSTRAP CHECKPOINT_DIR. */
public final class RunningTotals {
  private RunningTotals() {}

  public static void main(String[] args) throws Exception {
    KafkaSource<String> source =
        KafkaSource.<String>builder()
            .setBootstrapServers(args[0])
            .setTopics("orders")
            .setGroupId("running-totals")
            .setProperty("isolation.level", "read_committed")
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
    KafkaSink<String> sink =
        KafkaSink.<String>builder()
            .setBootstrapServers(args[0])
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("running-totals")
            .setTransactionNamingStrategy(TransactionNamingStrategy.POOLING)
            // Flink's default of one hour exceeds the broker's transaction.max.timeout.ms.
            .setProperty("transaction.timeout.ms", "900000")
            .setRecordSerializer(
                KafkaRecordSerializationSchema.<String>builder()
                    .setTopic("running-totals")
                    .setValueSerializationSchema(new SimpleStringSchema())
                    .build())
            .build();

    StreamExecutionEnvironment environment =
        StreamExecutionEnvironment.createLocalEnvironment(2, configuration(Path.of(args[1])));
    environment
        .fromSource(source, WatermarkStrategy.noWatermarks(), "orders")
        .keyBy(order -> order.split(",")[1])
        .reduce(RunningTotals::add)
        .sinkTo(sink);
    environment.execute("running-totals");
  }

  /** Both arguments and the result are "id,customer,cents". */
  private static String add(String total, String order) {
    String[] fields = order.split(",");
    long cents = Long.parseLong(total.split(",")[2]) + Long.parseLong(fields[2]);
    return fields[0] + "," + fields[1] + "," + cents;
  }

  private static Configuration configuration(Path checkpoints) throws IOException {
    Configuration config = new Configuration();
    config.setString("execution.checkpointing.interval", "2s");
    config.setString("execution.checkpointing.dir", checkpoints.toUri().toString());
    config.setString(
        "execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION");
    config.setString("jobmanager.bind-host", "127.0.0.1");
    config.setString("rest.bind-address", "127.0.0.1");
    latestCheckpoint(checkpoints)
        .ifPresent(path -> config.setString("execution.state-recovery.path", path.toString()));
    return config;
  }

  /** The mini cluster has no high-availability service that would remember this. */
  private static Optional<Path> latestCheckpoint(Path checkpoints) throws IOException {
    try (Stream<Path> files = Files.walk(Files.createDirectories(checkpoints.toAbsolutePath()))) {
      return files
          .filter(file -> file.endsWith("_metadata"))
          .max(Comparator.comparingLong(file -> file.toFile().lastModified()));
    }
  }
}
