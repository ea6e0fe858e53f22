// kafkajs. Speaks the line protocol of ../README.md. It reads only in consumer groups, so `read` takes the whole topic
// from its start, and leaves out headers.

const crypto = require('crypto')
const fs = require('fs')
const readline = require('readline')
const { Kafka, CompressionTypes, CompressionCodecs, Partitioners, logLevel } = require('kafkajs')
CompressionCodecs[CompressionTypes.Snappy] = require('kafkajs-snappy')

const codecs = { none: CompressionTypes.None, gzip: CompressionTypes.GZIP, snappy: CompressionTypes.Snappy }
const unhex = (text) => (text === '-' ? null : Buffer.from(text, 'hex'))
const connect = (bootstrap, more) => new Kafka({ brokers: bootstrap.split(','), logLevel: logLevel.NOTHING, ...login(), ...more })
// One connection's round of records: below max.message.bytes whatever the codec.
const RECORDS_PER_SEND = 1000

// TLS and SASL from the directory that KLAR_TEST_LOGIN names.
function login() {
  const dir = process.env.KLAR_TEST_LOGIN
  if (!dir) return {}
  const text = (name) => fs.readFileSync(`${dir}/${name}`, 'utf8')
  const ca = [text('ca.pem')]
  if (!fs.existsSync(`${dir}/password`)) return { ssl: { ca, cert: text('client.pem'), key: text('client.key') } }
  return { ssl: { ca }, sasl: { mechanism: 'scram-sha-512', username: 'app', password: text('password') } }
}

async function create(bootstrap, topic, partitions, replicas) {
  const admin = connect(bootstrap).admin()
  await admin.connect()
  try {
    const [numPartitions, replicationFactor] = [Number(partitions), Number(replicas)]
    await admin.createTopics({ topics: [{ topic, numPartitions, replicationFactor }] })
  } finally {
    await admin.disconnect()
  }
}

function recordOf(line) {
  const [when, key, value, pairs] = line.split('\t')
  const headers = {}
  for (const pair of pairs.split(',').filter(Boolean)) {
    const [name, bytes] = pair.split(':')
    const text = unhex(name).toString()
    headers[text] = [...(headers[text] || []), unhex(bytes)]
  }
  const record = { key: unhex(key), value: unhex(value), headers }
  return when === '-' ? record : { ...record, timestamp: when }
}

async function produce(bootstrap, topic, codec, idempotent, path) {
  const producer = connect(bootstrap).producer({
    idempotent: idempotent === '1',
    createPartitioner: Partitioners.DefaultPartitioner,
  })
  await producer.connect()
  try {
    const lines = fs.readFileSync(path, 'utf8').split('\n').filter(Boolean)
    for (let at = 0; at < lines.length; at += RECORDS_PER_SEND) {
      const messages = lines.slice(at, at + RECORDS_PER_SEND).map(recordOf)
      const acks = idempotent === '1' ? -1 : 1
      await producer.send({ topic, messages, acks, compression: codecs[codec] })
    }
  } finally {
    await producer.disconnect()
  }
}

let opened

async function open(bootstrap, topic, mode) {
  const settings = {
    default: {},
    idempotent: { idempotent: true, maxInFlightRequests: 1 },
    transactional: { idempotent: true, maxInFlightRequests: 1, transactionalId: topic },
  }
  const kafka = connect(bootstrap, { clientId: topic })
  const producer = kafka.producer(settings[mode])
  await producer.connect()
  opened = { producer, topic, isTransactional: mode === 'transactional' }
}

async function send(value) {
  const { producer, topic, isTransactional } = opened
  const sender = isTransactional ? await producer.transaction() : producer
  await sender.send({ topic, messages: [{ value }] })
  if (isTransactional) await sender.commit()
}

async function read(bootstrap, topic, _partitions, _start, _limit, path) {
  const kafka = connect(bootstrap)
  const admin = kafka.admin()
  await admin.connect()
  const ranges = await admin.fetchTopicOffsets(topic).finally(() => admin.disconnect())
  const ends = new Map(ranges.filter(({ low, high }) => low !== high).map(({ partition, high }) => [partition, Number(high)]))
  const consumer = kafka.consumer({ groupId: `read-${crypto.randomUUID()}`, maxWaitTimeInMs: 50 })
  const lines = []
  const hex = (bytes) => (bytes === null ? '-' : bytes.toString('hex'))
  const eachMessage = async ({ partition, message: { offset, timestamp, key, value } }) => {
    lines.push(`${partition}\t${offset}\t${timestamp}\t${hex(key)}\t${hex(value)}\t\n`)
  }
  const ended = new Promise((resolve, reject) => {
    consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || reject(payload.error))
    consumer.on(consumer.events.END_BATCH_PROCESS, ({ payload: { partition, lastOffset } }) => {
      if (Number(lastOffset) + 1 >= ends.get(partition)) ends.delete(partition)
      if (ends.size === 0) resolve()
    })
    if (ends.size === 0) resolve()
  })
  await consumer.connect()
  try {
    await consumer.subscribe({ topics: [topic], fromBeginning: true })
    await Promise.all([consumer.run({ eachMessage }), ended])
  } finally {
    await consumer.disconnect()
  }
  fs.writeFileSync(path, lines.join(''))
}

const verbs = { create, produce, open, send, read }

async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [verb, ...words] = line.split('\t')
    try {
      if (!verbs[verb]) throw new Error(`unknown verb ${verb}`)
      await verbs[verb](...words)
      console.log('ok')
    } catch (error) {
      console.log(`error ${error}`.replaceAll('\n', ' '))
    }
  }
  // The connections of an open producer would keep the process alive.
  process.exit(0)
}

main()
