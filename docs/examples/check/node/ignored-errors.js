// Writes an invoice for each order, and loses some while a partition has no leader.
import { Kafka } from "kafkajs";

const kafka = new Kafka({ brokers: process.env.KAFKA_BOOTSTRAP_SERVERS.split(",") });
const producer = kafka.producer({ retry: { retries: 1 } });
const consumer = kafka.consumer({ groupId: "billing", maxWaitTimeInMs: 500 });
consumer.on(consumer.events.CRASH, () => process.exit(1));

await producer.connect();
await consumer.connect();
await consumer.subscribe({ topic: "orders", fromBeginning: true });
await consumer.run({
  // KafkaJS commits an order's offset only after this function has returned for it.
  eachMessage: async ({ message: order }) => {
    const messages = [{ key: order.key, value: order.value }];
    // MISTAKE: A failed send is only logged, so its order counts as done.
    await producer.send({ topic: "invoices", messages }).catch(console.error);
  },
});
