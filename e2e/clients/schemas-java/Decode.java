import com.google.protobuf.Parser;
import java.io.File;
import java.io.IOException;
import java.lang.management.ManagementFactory;
import java.lang.management.ThreadMXBean;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericData;
import org.apache.avro.io.BinaryDecoder;
import org.apache.avro.io.DatumReader;
import org.apache.avro.io.DecoderFactory;

/**
 * Prints the CPU nanoseconds to decode one record in the best of several rounds: SCHEMA ROUNDS HEX...
 *
 * <p>Avro uses its fast reader and reuses objects. Protobuf uses the generated class. Garbage collection is not counted.
 */
final class Decode {
  private static final int RECORDS_PER_ROUND = 300_000;
  private static volatile Object last;

  private interface Reader {
    Object read(byte[] data, Object reuse) throws IOException;
  }

  public static void main(String[] args) throws IOException, ReflectiveOperationException {
    List<byte[]> records = Arrays.stream(args).skip(2).map(HexFormat.of()::parseHex).toList();
    Reader reader = args[0].endsWith(".avsc") ? avro(args[0]) : protobuf();
    ThreadMXBean threads = ManagementFactory.getThreadMXBean();
    long best = Long.MAX_VALUE;
    for (int round = 0; round < Integer.parseInt(args[1]); round++) {
      long start = threads.getCurrentThreadCpuTime();
      for (int index = 0; index < RECORDS_PER_ROUND; index++) {
        last = reader.read(records.get(index % records.size()), last);
      }
      best = Math.min(best, threads.getCurrentThreadCpuTime() - start);
    }
    System.out.println(best / RECORDS_PER_ROUND);
  }

  private static Reader avro(String file) throws IOException {
    Schema schema = new Schema.Parser().parse(new File(file));
    DatumReader<Object> reader = GenericData.get().getFastReaderBuilder().createDatumReader(schema);
    BinaryDecoder decoder = DecoderFactory.get().binaryDecoder(new byte[0], null);
    return (data, reuse) -> reader.read(reuse, DecoderFactory.get().binaryDecoder(data, 5, data.length - 5, decoder));
  }

  private static Reader protobuf() throws ReflectiveOperationException {
    Parser<?> parser = (Parser<?>) Class.forName("Order").getMethod("parser").invoke(null);
    return (data, reuse) -> parser.parseFrom(data, 6, data.length - 6);
  }
}
