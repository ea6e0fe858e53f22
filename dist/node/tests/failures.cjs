// Tests that fail on purpose, with node:test and `require`; `check` reads their reports.

const { test } = require("node:test");
const { Kafka } = require("kafkajs");
const { useKlar, withKlar } = require("klar-kafka");

test("an order is written", async (t) => {
  const klar = await useKlar(t);
  await klar.createTopic("orders");
  await klar.inject({ api: "Produce", client: "shop", error: "INVALID_RECORD" });
  const producer = new Kafka({ clientId: "shop", brokers: klar.brokers, logLevel: 0 }).producer();
  t.after(() => producer.disconnect());
  await producer.connect();
  await producer.send({ topic: "orders", messages: [{ value: "bike" }] }).finally(() => klar.kill(3));
});

test("any runner", () => withKlar(`../${"x".repeat(300)}`, (klar) => klar.records("missing"), { brokers: 1 }));
