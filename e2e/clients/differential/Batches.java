import com.github.luben.zstd.Zstd;
import com.github.luben.zstd.ZstdOutputStream;
import java.io.ByteArrayOutputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Random;
import java.util.zip.CRC32C;
import java.util.zip.GZIPOutputStream;
import net.jpountz.lz4.LZ4FrameOutputStream;
import net.jpountz.xxhash.XXHashFactory;
import org.apache.kafka.common.utils.internals.ByteUtils;
import org.xerial.snappy.Snappy;
import org.xerial.snappy.SnappyOutputStream;

/** Generates record batches from a seed: valid ones in every framing, and ones with one defect. */
final class Batches {
  enum Defect {
    NONE, HEADER_KEY, HEADER_COUNT, VALUE_LENGTH, RECORD_PADDING, OFFSET_DELTA, COUNT, ATTRIBUTES,
    RECORD_BIT, PAYLOAD_BIT, FRAME_BIT, TRUNCATED, TRAILING_BYTES, CONCATENATED, LINKED_BLOCKS
  }

  record Batch(byte[] bytes, int count, String label) {}

  static final long FIRST_TIMESTAMP = 1_700_000_000_000L;
  private static final String[] CODECS = {"none", "gzip", "snappy", "lz4", "zstd"};
  private final Random random;
  private long timestamp = FIRST_TIMESTAMP;

  Batches(Random random) {
    this.random = random;
  }

  long lastTimestamp() {
    return timestamp;
  }

  Batch next(Defect defect) throws IOException {
    int codec = defect == Defect.LINKED_BLOCKS ? 3 : random.nextInt(CODECS.length);
    int count = 1 + random.nextInt(random.nextInt(10) == 0 ? 200 : 5);
    int faulty = random.nextInt(count);
    timestamp += random.nextInt(100);
    long largest = timestamp;
    var records = new ByteArrayOutputStream();
    for (int index = 0; index < count; index++) {
      long delta = index == 0 ? 0 : random.nextInt(400) - 200;
      largest = Math.max(largest, timestamp + delta);
      field(new DataOutputStream(records), record(index, delta, index == faulty ? defect : Defect.NONE));
    }
    byte[] payload = payload(codec, records.toByteArray(), defect);
    count += defect == Defect.COUNT ? 2 * random.nextInt(2) - 1 : 0;
    // Clients leave the largest timestamp unset or get it wrong, and Kafka corrects it.
    long[] claimed = {largest, largest, -1, timestamp, largest + 5000};
    var batch = ByteBuffer.allocate(61 + payload.length);
    batch.putLong(0).putInt(49 + payload.length).putInt(-1).put((byte) 2).putInt(0);
    batch.putShort((short) (codec ^ (defect == Defect.ATTRIBUTES ? 1 << random.nextInt(9) : 0)));
    batch.putInt(count - 1).putLong(timestamp).putLong(claimed[random.nextInt(claimed.length)]);
    batch.putLong(-1).putShort((short) -1).putInt(-1).putInt(count).put(payload);
    var crc = new CRC32C();
    crc.update(batch.array(), 21, batch.capacity() - 21);
    return new Batch(batch.putInt(17, (int) crc.getValue()).array(), count, CODECS[codec] + " " + defect);
  }

  private byte[] record(int index, long timestampDelta, Defect defect) throws IOException {
    var bytes = new ByteArrayOutputStream();
    var out = new DataOutputStream(bytes);
    out.write(0);
    ByteUtils.writeVarlong(timestampDelta, out);
    ByteUtils.writeVarint(index + (defect == Defect.OFFSET_DELTA ? 5 : 0), out);
    field(out, nullable(20));
    if (defect == Defect.VALUE_LENGTH) {
      ByteUtils.writeVarint(random.nextInt(1000) - 500, out);
    } else {
      field(out, nullable(random.nextInt(300) == 0 ? 150_000 : 200));
    }
    int headers = random.nextInt(3) + (defect == Defect.HEADER_KEY ? 1 : 0);
    ByteUtils.writeVarint(headers + (defect == Defect.HEADER_COUNT ? 2 * random.nextInt(2) - 1 : 0), out);
    for (int header = 0; header < headers; header++) {
      field(out, defect == Defect.HEADER_KEY ? null : bytes(8));
      field(out, nullable(30));
    }
    out.write(new byte[defect == Defect.RECORD_PADDING ? 1 : 0]);
    return bytes.toByteArray();
  }

  private byte[] payload(int codec, byte[] plain, Defect defect) throws IOException {
    byte[] payload = compress(codec, defect == Defect.RECORD_BIT ? flip(plain, plain.length) : plain, defect);
    int half = plain.length / 2;
    return switch (defect) {
      case PAYLOAD_BIT -> flip(payload, payload.length);
      case FRAME_BIT -> flip(payload, Math.min(20, payload.length));
      case TRUNCATED -> Arrays.copyOf(payload, Math.max(0, payload.length - 1 - random.nextInt(9)));
      case TRAILING_BYTES -> concat(payload, bytes(9));
      case CONCATENATED -> concat(
          compress(codec, Arrays.copyOf(plain, half), defect),
          compress(codec, Arrays.copyOfRange(plain, half, plain.length), defect));
      default -> payload;
    };
  }

  private byte[] compress(int codec, byte[] plain, Defect defect) throws IOException {
    if ((codec == 2 || codec == 4) && random.nextBoolean()) {
      return codec == 2 ? Snappy.compress(plain) : Zstd.compress(plain, 1 + random.nextInt(9));
    }
    var bytes = new ByteArrayOutputStream();
    try (OutputStream out = switch (codec) {
      case 0 -> bytes;
      case 1 -> new GZIPOutputStream(bytes, random.nextBoolean());
      case 2 -> new SnappyOutputStream(bytes, 1024 << random.nextInt(7));
      case 3 -> lz4(bytes, plain.length);
      default -> new ZstdOutputStream(bytes).setChecksum(random.nextBoolean());
    }) {
      int split = random.nextInt(plain.length);
      out.write(plain, 0, split);
      out.flush();
      out.write(plain, split, plain.length - split);
    }
    byte[] frame = bytes.toByteArray();
    if (defect == Defect.LINKED_BLOCKS) {
      frame[4] ^= 0x20;
      int descriptor = (frame[4] & 8) == 0 ? 2 : 10;
      frame[4 + descriptor] = (byte) (XXHashFactory.safeInstance().hash32().hash(frame, 4, descriptor, 0) >> 8);
    }
    return frame;
  }

  private OutputStream lz4(OutputStream out, int size) throws IOException {
    var flags = new ArrayList<>(List.of(
        LZ4FrameOutputStream.FLG.Bits.BLOCK_CHECKSUM,
        LZ4FrameOutputStream.FLG.Bits.CONTENT_CHECKSUM,
        LZ4FrameOutputStream.FLG.Bits.CONTENT_SIZE));
    flags.removeIf(flag -> random.nextBoolean());
    flags.add(LZ4FrameOutputStream.FLG.Bits.BLOCK_INDEPENDENCE);
    var block = LZ4FrameOutputStream.BLOCKSIZE.values()[random.nextInt(4)];
    return new LZ4FrameOutputStream(out, block, size, flags.toArray(LZ4FrameOutputStream.FLG.Bits[]::new));
  }

  private byte[] flip(byte[] bytes, int within) {
    bytes[random.nextInt(within)] ^= (byte) (1 << random.nextInt(8));
    return bytes;
  }

  private byte[] nullable(int bound) {
    return random.nextInt(8) == 0 ? null : bytes(bound);
  }

  private byte[] bytes(int bound) {
    byte[] bytes = new byte[random.nextInt(bound)];
    if (random.nextBoolean()) {
      random.nextBytes(bytes);
    }
    return bytes;
  }

  private static byte[] concat(byte[] first, byte[] second) {
    return ByteBuffer.allocate(first.length + second.length).put(first).put(second).array();
  }

  private static void field(DataOutputStream out, byte[] bytes) throws IOException {
    ByteUtils.writeVarint(bytes == null ? -1 : bytes.length, out);
    out.write(bytes == null ? new byte[0] : bytes);
  }
}
