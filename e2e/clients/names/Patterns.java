import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.StringJoiner;
import java.util.regex.Pattern;
import java.util.regex.PatternSyntaxException;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;

/**
 * Reads lines of comma-separated base64 fields: a dialect, a pattern, a replacement and texts.
 *
 * <p>Prints "invalid", or comma-separated results for the texts. A result says whether the whole text matches. For Java's
 * dialect, it continues with the groups of the first match, and with the name that Kafka's mapping rule gives.
 */
public final class Patterns {
    private Patterns() {}

    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.US_ASCII));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            List<String> fields = Arrays.stream(line.split(",", -1)).map(Patterns::decode).toList();
            var results = new StringJoiner(",");
            try {
                for (String text : fields.subList(3, fields.size())) {
                    results.add(fields.get(0).equals("java")
                            ? java(fields.get(1), fields.get(2), text)
                            : String.valueOf(com.google.re2j.Pattern.matches(fields.get(1), text)));
                }
                System.out.println(results);
            } catch (PatternSyntaxException | com.google.re2j.PatternSyntaxException e) {
                System.out.println("invalid");
            }
        }
    }

    private static String java(String source, String replacement, String text) {
        Pattern pattern = Pattern.compile(source);
        var groups = new StringJoiner(";");
        var matcher = pattern.matcher(text);
        if (matcher.find()) {
            for (int group = 0; group <= matcher.groupCount(); group++) {
                groups.add(matcher.start(group) < 0
                        ? "-"
                        : offset(text, matcher.start(group)) + ".." + offset(text, matcher.end(group)));
            }
        }
        return pattern.matcher(text).matches() + " " + groups + " " + name(source, replacement, text);
    }

    private static String name(String source, String replacement, String subject) {
        try {
            String name = SslPrincipalMapper.fromRules("RULE:" + source + "/" + replacement + "/").getName(subject);
            return Base64.getEncoder().encodeToString(name.getBytes(StandardCharsets.UTF_8));
        } catch (java.io.IOException noRuleMatches) {
            return "";
        } catch (IllegalArgumentException | IndexOutOfBoundsException invalidRule) {
            return "!";
        }
    }

    private static int offset(String text, int index) {
        return text.substring(0, index).getBytes(StandardCharsets.UTF_8).length;
    }

    private static String decode(String field) {
        return new String(Base64.getDecoder().decode(field), StandardCharsets.UTF_8);
    }
}
