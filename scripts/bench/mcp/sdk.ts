import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { toNodeHandler } from '@modelcontextprotocol/node'
import { createMcpHandler, McpServer } from '@modelcontextprotocol/server'
import type { Contender } from '../harness/types.ts'
import { connect, echoInput } from './client.ts'

/** The SDK's HTTP server with default options, running the tool in process. */
export const sdk: Contender = {
  async receive(_job, tally) {
    const handler = createMcpHandler(() => {
      const server = new McpServer({ name: 'bench', version: '1.0.0' })
      server.registerTool('sink_echo', { inputSchema: echoInput }, (input) => {
        tally.sent(input.id, Buffer.from(input.data, 'base64'))
        return { content: [{ type: 'text', text: JSON.stringify(input) }], structuredContent: input }
      })
      return server
    })
    const http = createServer(toNodeHandler(handler) as RequestListener).listen(0, '127.0.0.1')
    await once(http, 'listening')
    const { port } = http.address() as AddressInfo
    return { address: `http://127.0.0.1:${port}/mcp`, close: async () => http.close().closeAllConnections() }
  },
  connect
}
