// Uses the installed package as an application's tests do, with node:test and `import`.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { test } from "node:test";
import kafkajs from "kafkajs";
import { stopKlar, useKlar, withKlar } from "klar-kafka";

const options = { startFile: "start.toml" };

test("a real client retries a failed request", async (t) => {
  const klar = await useKlar(t, options);
  assert.equal(await useKlar(t), klar);
  const rule = await klar.inject({ api: ["Produce"], client: "shop", error: "NOT_ENOUGH_REPLICAS", times: 1 });
  const kafka = new kafkajs.Kafka({ clientId: "shop", brokers: klar.brokers, logLevel: 0, retry: { retries: 10 } });
  const [producer, consumer] = [kafka.producer(), kafka.consumer({ groupId: "billing", maxWaitTimeInMs: 50 })];
  t.after(() => Promise.all([producer.disconnect(), consumer.disconnect()]));
  await Promise.all([producer.connect(), consumer.connect()]);
  await producer.send({ topic: "orders", messages: [{ value: "bike" }] });
  await klar.waitForHit(rule);
  await klar.waitForRecords("orders", 2);
  assert.equal((await klar.records("orders")).map(({ value }) => value).join(), "first,bike");
  await consumer.subscribe({ topic: "orders", fromBeginning: true });
  await consumer.run({ eachMessage: async () => {} });
  await klar.waitForAssignment("billing", { members: 1 });
  await klar.waitForZeroLag("billing");
});

test("records keep their bytes, and errors have names", async (t) => {
  const klar = await useKlar(t, options);
  await klar.createTopic("-odd", { replicationFactor: 1 });
  const payloads = [null, Buffer.alloc(0), Buffer.from("--é\n$(x)"), Buffer.alloc(200_000, 0xff)];
  for (const value of payloads) await klar.produce("-odd", { key: value, value, headers: { a: value } });
  await klar.waitForRecords("-odd", payloads.length);
  assert.deepEqual(
    (await klar.records("-odd")).map(({ key, value, headers }) => [key, value, headers]),
    payloads.map((value) => [value, value, [["a", value]]]),
  );
  await assert.rejects(klar.createTopic("-odd"), { code: "TOPIC_ALREADY_EXISTS" });
  await assert.rejects(klar.waitForRecords("-odd", 9, { timeoutMs: 50 }), { code: "TIMEOUT" });
  await klar.kill(1);
  await klar.restart(1);
  await klar.waitForLeaders();
});

test("a cluster is reset and reused until it dies", async () => {
  /** @type {string[]} */
  const directories = [];
  /** @param {import("klar-kafka").Klar} klar */
  async function body(klar) {
    await klar.createTopic("new");
    if (directories.push(klar.dataDir) === 2) process.kill(klar.pid, "SIGKILL");
  }
  for (const name of ["first", "reused", "replaced"]) await withKlar(name, body, options);
  assert.equal(directories.lastIndexOf(directories[0]), 1);
  await stopKlar();
  assert.deepEqual(directories.filter(existsSync), []);
});

test("tests that overlap have their own clusters", async (t) => {
  const outer = await useKlar(t, options);
  await withKlar("inner", (inner) => assert.notEqual(inner.pid, outer.pid), options);
});

test("a cluster with an added broker is replaced", async () => {
  const directories = new Set();
  /** @param {import("klar-kafka").Klar} klar */
  async function body(klar) {
    directories.add(klar.dataDir);
    await klar.ctl("add-broker");
  }
  for (const name of ["first", "second"]) await withKlar(name, body, options);
  assert.equal(directories.size, 2);
});
