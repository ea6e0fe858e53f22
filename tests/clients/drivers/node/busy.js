// A busy consumer by kafkajs, as in its README. See ../../README.md.

const { setTimeout: sleep } = require('node:timers/promises')
const { Kafka } = require('kafkajs')

const [bootstrap, name, commits] = process.argv.slice(2)
const isManual = commits === 'manual'

async function main() {
  process.stdin.on('end', () => process.exit(1)).resume()

  const consumer = new Kafka({ brokers: bootstrap.split(',') }).consumer({ groupId: name })
  // The open stdin would keep the process alive after kafkajs has given up.
  consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || process.exit(1))

  await consumer.connect()
  await consumer.subscribe({ topics: [name] })
  await consumer.run({
    autoCommit: !isManual,
    eachMessage: async ({ topic, partition, message }) => {
      console.log(`got ${partition} ${message.offset}`)
      await sleep(Number(message.value))
      if (isManual) {
        await consumer.commitOffsets([{ topic, partition, offset: String(Number(message.offset) + 1) }])
      }
    },
  })
}

main()
