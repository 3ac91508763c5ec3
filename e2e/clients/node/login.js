// Logs in with kafkajs, produces the input and consumes it again. See ../README.md.
const { readFileSync } = require("node:fs");
const { createInterface } = require("node:readline");
const { Kafka, Partitioners, logLevel } = require("kafkajs");

/** @param {string} file */
const read = (file) => readFileSync(file, "utf8");

/**
 * @param {string} mechanism
 * @returns {Pick<import("kafkajs").KafkaConfig, "ssl" | "sasl">}
 */
function security(mechanism) {
  const ssl = { ca: read("ca.crt") };
  const user = { username: "alice", password: read("password") };
  switch (mechanism) {
    case "ssl":
      return { ssl: { ...ssl, cert: read("alice.crt"), key: read("alice.key") } };
    case "oauthbearer":
      return { ssl, sasl: { mechanism, oauthBearerProvider: async () => ({ value: read("token") }) } };
    case "plain":
      return { ssl, sasl: { mechanism, ...user } };
    case "scram-sha-256":
      return { ssl, sasl: { mechanism, ...user } };
    case "scram-sha-512":
      return { ssl, sasl: { mechanism, ...user } };
    default:
      throw new Error(`unknown mechanism ${mechanism}`);
  }
}

async function main() {
  const [broker, mechanism, topic] = process.argv.slice(2);
  const kafka = new Kafka({
    brokers: [broker],
    logLevel: logLevel.WARN,
    connectionTimeout: 10000,
    // The default is longer than the sessions of the test.
    reauthenticationThreshold: 1000,
    ...security(mechanism.toLowerCase()),
  });
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  let count = 0;
  for await (const value of createInterface({ input: process.stdin })) {
    await producer.send({ topic, messages: [{ value }] });
    count++;
  }
  await producer.disconnect();
  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 100 });
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({
    eachMessage: async ({ message }) => {
      console.log(String(message.value));
      if (--count === 0) setImmediate(() => consumer.disconnect());
    },
  });
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
