// A producer or consumer by kafkajs that makes the mistakes of ../../mistakes.toml.

const { setTimeout: sleep } = require('node:timers/promises')
const { Kafka, logLevel, PartitionAssigners } = require('kafkajs')

const options = Object.fromEntries(process.argv.slice(2).map((argument) => argument.split('=')))
const number = (name, otherwise) => (name in options ? Number(options[name]) : otherwise)
const report = (error) => console.log(`error ${error}`)
const { topic } = options

const kafka = new Kafka({
  brokers: options['bootstrap.servers'].split(','),
  clientId: options['client.id'],
  connectionTimeout: 10000,
  logLevel: logLevel.NOTHING,
})

async function produce() {
  const transactionalId = options['transactional.id']
  const producer = kafka.producer({ transactionalId, transactionTimeout: number('transaction.timeout.ms') })
  try {
    await producer.connect()
    let sender = transactionalId ? await producer.transaction() : producer

    const value = JSON.stringify({ note: 'x'.repeat(number('bytes', 1)) })
    for (let count = 0; ; count++) {
      const timestamp = Date.now() * ('microseconds' in options ? 1000 : 1)
      const key = 'no-key' in options ? null : `order-${count}`
      await sender.send({ topic, messages: [{ key, value, timestamp }] }).then(() => console.log('sent'), report)
      if ('commit' in options) {
        await sender.commit()
        sender = await producer.transaction()
      }
      await sleep(number('interval-ms', 1000))
    }
  } finally {
    await producer.disconnect()
  }
}

// Returns whether the record could be processed.
async function processRecord(message) {
  console.log(`got ${message.offset}`)
  await sleep(number('work-ms', 0))
  return message.value.toString().startsWith('{')
}

function otherAssigner(context) {
  return { ...PartitionAssigners.roundRobin(context), name: 'ByRegion' }
}

async function consume() {
  const consumer = kafka.consumer({
    groupId: options['group.id'],
    sessionTimeout: number('session.timeout.ms'),
    heartbeatInterval: number('heartbeat.interval.ms'),
    rebalanceTimeout: number('max.poll.interval.ms'),
    partitionAssigners: 'other-assignor' in options ? [otherAssigner] : undefined,
    retry: 'crash' in options ? { retries: 0, restartOnFailure: async () => false } : undefined,
  })
  const crash = new Promise((resolve) => {
    consumer.on(consumer.events.CRASH, ({ payload }) => (payload.restart ? report : resolve)(payload.error))
  })

  async function eachMessage({ partition, message, heartbeat }) {
    while (!(await processRecord(message))) {
      if (!('retry-in-memory' in options)) throw new Error('not JSON')
      await sleep(1000)
      await heartbeat()
    }
    if ('commit-own-offset' in options) await consumer.commitOffsets([{ topic, partition, offset: message.offset }])
    if ('pause' in options) consumer.pause([{ topic }])
  }

  try {
    await consumer.connect()
    await consumer.subscribe({ topics: [topic], fromBeginning: options['auto.offset.reset'] === 'earliest' })
    await consumer.run({ eachMessage, autoCommit: !('no-commit' in options), autoCommitThreshold: number('max.poll.records') })
    throw await crash
  } finally {
    await consumer.disconnect()
  }
}

async function main() {
  process.stdin.on('end', () => process.exit(0)).resume()
  console.log('started')

  for (;;) {
    await ('produce' in options ? produce() : consume()).catch(report)
    await sleep(5000)
  }
}

main()
