// A busy consumer by kafkajs, with the default settings. See ../../README.md.

const { setTimeout: sleep } = require('node:timers/promises')
const { Kafka } = require('kafkajs')

const [bootstrap, name] = process.argv.slice(2)

async function main() {
  process.stdin.on('end', () => process.exit(1)).resume()

  const consumer = new Kafka({ brokers: bootstrap.split(',') }).consumer({ groupId: name })
  await consumer.subscribe({ topics: [name] })
  await consumer.run({
    eachMessage: async ({ partition, message }) => {
      console.log(`got ${partition} ${message.offset}`)
      await sleep(5)
    },
  })
}

main()
