import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** Checks a table of expected Avro verdicts against Apache Avro. */
final class Verdicts {
  public static void main(String[] args) throws IOException {
    List<String> rows = Files.readAllLines(Path.of(args[0])).stream().filter(it -> !it.startsWith("#")).toList();
    for (String row : rows) {
      String[] columns = row.split(" \\| ");
      boolean forward = canRead(columns[1], columns[2]);
      String found = canRead(columns[2], columns[1]) ? (forward ? "full" : "backward") : (forward ? "forward" : "none");
      if (!found.equals(columns[0])) {
        throw new AssertionError("found " + found + " for " + row);
      }
    }
    System.out.println("avro.txt: all " + rows.size() + " verdicts agree");
  }

  private static boolean canRead(String reader, String writer) {
    return SchemaCompatibility.checkReaderWriterCompatibility(parse(reader), parse(writer)).getType()
        == SchemaCompatibility.SchemaCompatibilityType.COMPATIBLE;
  }

  private static Schema parse(String text) {
    String record = "{\"type\":\"record\",\"name\":\"R\",\"fields\":[" + text + "]}";
    return new Schema.Parser().parse(text.startsWith("{\"name\"") ? record : text);
  }
}
