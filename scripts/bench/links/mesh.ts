/** The mesh with its default options. Each host has one agent, which is named like the host. */
import { type Agent, createNode } from '../../../src/index.ts'
import type { Endpoint, LinkContender } from './types.ts'

const PORT = 4001
const listen = [`0.0.0.0:${PORT}`]
const ping = (): string => 'pong'

export const linkContender: LinkContender = {
  async listen(ip, { file, onUpload, tokens }) {
    const node = await createNode({ name: 'cloud', listen, logger: false })
    const agent = await node.agent('cloud', {
      receive: { put: ({ data }) => onUpload(data.length) },
      handle: { ping, tokens, get: ({ data }) => file.subarray(0, data) }
    })
    return { address: `${ip}:${PORT}`, endpoint: endpointOf(agent) }
  },

  async connect(name, address) {
    const node = await createNode({ name, listen, logger: false, bootstrap: [address] })
    await node.ready({ timeout: 60_000 })
    return endpointOf(await node.agent(name, { handle: { ping } }))
  }
}

function endpointOf(agent: Agent): Endpoint {
  return {
    upload: (data) => agent.send('cloud', data, { type: 'put' }),
    download: async (bytes) => (await agent.request('cloud', bytes, { type: 'get' })).data.length,
    ping: (to) => agent.request(to, null, { type: 'ping' }),
    async *tokens() {
      for await (const { data } of agent.stream('cloud', null, { type: 'tokens' })) yield data
    }
  }
}
