// A NestJS client that sends a request to calculator.js every second.

const { ClientKafka } = require('@nestjs/microservices')

const client = new ClientKafka({ client: { brokers: process.argv[2].split(',') } })
const request = () => client.send('sum', { left: 1, right: 2 }).subscribe({ error: console.error })

process.stdin.on('end', () => process.exit(0)).resume()
client.subscribeToResponseOf('sum')
client.connect().then(() => setInterval(request, 1000))
