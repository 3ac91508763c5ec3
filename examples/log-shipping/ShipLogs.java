import java.util.List;
import org.apache.camel.Exchange;
import org.apache.camel.Message;
import org.apache.camel.builder.RouteBuilder;
import org.apache.camel.component.aws2.s3.AWS2S3Constants;
import org.apache.camel.component.kafka.KafkaConstants;
import org.apache.camel.main.Main;

/** Ships the topic "logs" to S3 with Camel's connectors. See application.properties. */
public final class ShipLogs extends RouteBuilder {
  public static void main(String[] args) throws Exception {
    Main camel = new Main();
    camel.configure().addRoutesBuilder(new ShipLogs());
    camel.run(args);
  }

  @Override
  public void configure() {
    // Offsets are committed after the route, so a failed upload must never be skipped.
    errorHandler(defaultErrorHandler().maximumRedeliveries(-1).redeliveryDelay(1000));
    from("kafka:logs").process(ShipLogs::toObject).to("aws2-s3:{{env:S3_BUCKET}}");
  }

  /** Joins a batch of records into one object with a line for each. */
  private static void toObject(Exchange batch) {
    List<?> records = batch.getMessage().getBody(List.class);
    StringBuilder lines = new StringBuilder();
    for (Object record : records) {
      lines.append(((Exchange) record).getMessage().getBody(String.class)).append('\n');
    }
    Message first = ((Exchange) records.get(0)).getMessage();
    // The exchange id keeps a batch that is repeated after a crash from replacing another one.
    String key = first.getHeader(KafkaConstants.TIMESTAMP) + "-" + batch.getExchangeId() + ".log";
    batch.getMessage().setHeader(AWS2S3Constants.KEY, key);
    batch.getMessage().setBody(lines.toString());
  }
}
