/** Peer on emulated links: core NATS over TLS. The server runs on the public host, and each host has one connection. */
import { createInbox, type Msg, type NatsConnection } from '@nats-io/transport-node'
import type { Endpoint, HostName, LinkContender } from '../links/types.ts'
import { connectNats, startNats } from './nats-server.ts'

const REQUEST = { timeout: 120_000 }
/** With the defaults, the server refuses these messages and disconnects a client on these links. */
const SETTINGS = ['max_payload: 32MB', 'write_deadline: "120s"']

export const linkContender: LinkContender = {
  async listen(ip, { file, onUpload, tokens }) {
    const { address, pid } = await startNats({ tls: true, ip, settings: SETTINGS })
    const connection = await connectNats(address)
    handle(connection, 'get', (message) => message.respond(file.subarray(0, Number(message.string()))))
    handle(connection, 'put', (message) => {
      onUpload(message.data.length)
      message.respond()
    })
    handle(connection, 'tokens', async (message) => {
      for await (const token of tokens()) message.respond(String(token))
    })
    return { address, broker: pid, endpoint: await endpointOf(connection, 'cloud') }
  },

  connect: async (name, address) => endpointOf(await connectNats(address), name)
}

function handle(connection: NatsConnection, subject: string, handler: (message: Msg) => unknown): void {
  connection.subscribe(subject, { callback: (_error, message) => void handler(message) })
}

async function endpointOf(connection: NatsConnection, name: HostName): Promise<Endpoint> {
  handle(connection, `ping.${name}`, (message) => message.respond('pong'))
  await connection.flush()
  return {
    upload: (data) => connection.request('put', data, REQUEST),
    download: async (bytes) => (await connection.request('get', String(bytes), REQUEST)).data.length,
    ping: (to) => connection.request(`ping.${to}`, '', REQUEST),
    async *tokens() {
      const reply = createInbox()
      const subscription = connection.subscribe(reply)
      connection.publish('tokens', '', { reply })
      for await (const message of subscription) yield Number(message.string())
    }
  }
}
