// BOOTSTRAP CASE...: starts kafkajs for each case of remedies.rs. It ignores unknown options, so each must have been read.
const { Kafka, Partitioners, PartitionAssigners, logLevel } = require('kafkajs')
const [bootstrap, ...cases] = process.argv.slice(2)

async function start(topic, group, ...settings) {
  const given = eval(`({${settings.join(', ')}})`)
  const unread = new Set(Object.keys(given))
  const options = base => new Proxy(base, { get: (_, name) => (unread.delete(name), name in given ? given[name] : base[name]) })
  const kafka = new Kafka(options({ brokers: bootstrap.split(','), logLevel: logLevel.NOTHING }))
  const client = topic === 'producer' ? kafka.producer(options({})) : kafka.consumer(options({ groupId: group, maxWaitTimeInMs: 100 }))
  await client.connect()
  if (topic === 'producer') {
    await client.send(options({ topic, messages: [{ key: 'key', value: 'value' }] }))
  } else {
    await client.subscribe(options({ topic, fromBeginning: true }))
    await new Promise((received, failed) => client.run(options({ eachMessage: async () => received() })).catch(failed))
  }
  await client.disconnect()
  if (unread.size > 0) throw new Error(`kafkajs does not know ${[...unread]}`)
  console.log(group)
}

cases.reduce((earlier, one) => earlier.then(() => start(...one.split('\t'))), Promise.resolve())
