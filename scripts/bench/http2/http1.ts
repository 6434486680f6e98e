/** Plain JSON requests over HTTP/1.1: a node with an agent, a bare `node:http` server, and the client of both. */

import { once } from 'node:events'
import { Agent, createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Contender } from '../harness/types.ts'
import { jsonRequests } from './client.ts'

const JSON_BODY = { 'content-type': 'application/json' }

const connect: Contender['connect'] = async (job, port, tally) => {
  const agent = new Agent({ keepAlive: true })
  const options = {
    agent,
    host: '127.0.0.1',
    port,
    method: 'POST',
    path: '/agents/sink/requests?type=bench',
    headers: JSON_BODY
  }
  const ask = (_id: string, body: string): Promise<string> =>
    new Promise((resolve, reject) => {
      const sent = request(options, (response) => {
        let text = ''
        response.on('data', (chunk) => (text += chunk)).on('end', () => resolve(text))
      })
      sent.on('error', reject).end(body)
    })
  return { run: jsonRequests(ask, job, tally), close: async () => agent.destroy() }
}

export const oursByHttp1: Contender = {
  async receive(_job, tally) {
    const { createNode } = await import('../../../src/index.ts')
    const node = await createNode({ transports: { http2: { listen: '127.0.0.1:0' } } })
    const sink = await node.agent('sink')
    sink.handle('bench', ({ data }) => {
      tally.sent(data.id, Buffer.from(data.data, 'base64'))
      return data
    })
    return { address: new URL(node.endpoints[0]!).port, close: () => node.stop({ drain: false }) }
  },
  connect
}

export const bareHttp1: Contender = {
  async receive(_job, tally) {
    const server = createServer((incoming, response) => {
      const chunks: Buffer[] = []
      incoming.on('data', (chunk: Buffer) => chunks.push(chunk))
      incoming.on('end', () => {
        const value = JSON.parse(Buffer.concat(chunks).toString())
        tally.sent(value.id, Buffer.from(value.data, 'base64'))
        response.setHeader('content-type', 'application/json').end(JSON.stringify(value))
      })
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return { address: String((server.address() as AddressInfo).port), close: async () => void server.close() }
  },
  connect
}
