import java.util.Map;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.streaming.Trigger;

/** Reads orders with Spark. Arguments: BOOTSTRAP stream CHECKPOINT_DIR, or BOOTSTRAP sql QUERY. */
public final class SparkOrders {
  private SparkOrders() {}

  public static void main(String[] args) throws Exception {
    Map<String, String> source =
        Map.of(
            "kafka.bootstrap.servers", args[0],
            "kafka.isolation.level", "read_committed",
            "subscribe", "orders",
            "startingOffsets", "earliest");
    SparkSession spark =
        SparkSession.builder()
            .master("local[2]")
            .config("spark.driver.host", "127.0.0.1")
            .config("spark.log.level", "WARN")
            .config("spark.sql.shuffle.partitions", 2)
            .config("spark.ui.enabled", false)
            .getOrCreate();
    switch (args[1]) {
      case "stream" ->
          parse(spark.readStream().format("kafka").options(source).load())
              .where("cents >= 500")
              .selectExpr("concat_ws(',', id, customer, cents) AS value")
              .writeStream()
              .format("kafka")
              .option("kafka.bootstrap.servers", args[0])
              .option("topic", "large-orders")
              .option("checkpointLocation", args[2])
              .trigger(Trigger.ProcessingTime("2 seconds"))
              .start()
              .awaitTermination();
      case "sql" -> {
        parse(spark.read().format("kafka").options(source).load()).createTempView("orders");
        spark.sql(args[2]).collectAsList().forEach(row -> System.out.println(row.mkString(",")));
      }
      default -> throw new IllegalArgumentException("expected stream or sql, got " + args[1]);
    }
    spark.stop();
  }

  private static Dataset<Row> parse(Dataset<Row> records) {
    return records
        .selectExpr("from_csv(string(value), 'id LONG, customer STRING, cents LONG') AS fields")
        .select("fields.*");
  }
}
