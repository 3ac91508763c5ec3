import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerConfig;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.KGroupedStream;
import org.apache.kafka.streams.kstream.KTable;

/** Counts and sums each customer's orders exactly once. Arguments: BOOTSTRAP STATE_DIR [PROTOCOL]. */
public final class OrderTotals {
  private OrderTotals() {}

  public static void main(String[] args) {
    StreamsBuilder builder = new StreamsBuilder();
    KTable<String, String> names = builder.table("customers");
    // An order is "id,customer,cents".
    KGroupedStream<String, Long> amounts =
        builder.<String, String>stream("orders")
            .mapValues(order -> order.split(","))
            .map((key, fields) -> KeyValue.pair(fields[1], Long.parseLong(fields[2])))
            .groupByKey(Grouped.with("by-customer", Serdes.String(), Serdes.Long()));
    amounts
        .count()
        .join(amounts.reduce(Long::sum), (count, cents) -> count + "," + cents)
        .join(names, (totals, name) -> name + "," + totals)
        .toStream()
        .to("customer-totals");

    Properties config = new Properties();
    config.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, args[0]);
    config.put(StreamsConfig.STATE_DIR_CONFIG, args[1]);
    config.put(StreamsConfig.APPLICATION_ID_CONFIG, "order-totals");
    config.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
    config.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
    config.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
    String protocol = args.length > 2 ? args[2] : "classic";
    config.put(StreamsConfig.GROUP_PROTOCOL_CONFIG, protocol);
    if (protocol.equals("classic")) {
      config.put(StreamsConfig.consumerPrefix(ConsumerConfig.SESSION_TIMEOUT_MS_CONFIG), 10_000);
    }

    KafkaStreams streams = new KafkaStreams(builder.build(), config);
    streams.setUncaughtExceptionHandler(error -> StreamThreadExceptionResponse.SHUTDOWN_CLIENT);
    Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
    streams.start();
  }
}
