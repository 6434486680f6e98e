import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Client, type ClientOptions, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import { createNode, type Node, type NodeOptions } from '../../../src/index.ts'
import { bundled } from '../../kit/bundled.ts'
import { ROOT } from '../../kit/project.ts'

export const HTTP = { http2: { listen: '127.0.0.1:0' } }
export const INFO = { name: 'test-client', version: '1.0.0' }
export const MODERN = { versionNegotiation: { mode: { pin: '2026-07-28' } } }
export const FIXTURE = stdioServer(new URL('./fixture-server.ts', import.meta.url))

/** The settings that host a module as a stdio server. */
export function stdioServer(module: URL): { command: string; args: string[] } {
  return { command: process.execPath, args: [fileURLToPath(bundled(module))] }
}

export const officialProgram = (name: string): string =>
  join(ROOT, 'node_modules', '@modelcontextprotocol', name, 'dist', 'index.js')
export const urlOf = (node: Node): URL => new URL('/mcp', node.endpoints[0])
export const toolNames = async (client: Client): Promise<string[]> =>
  (await client.listTools()).tools.map(({ name }) => name).sort()

/** Creates nodes and clients, and closes them in reverse order. */
export class Scope extends AsyncDisposableStack {
  async node(options: NodeOptions): Promise<Node> {
    return this.adopt(await createNode(options), (node) => node.stop({ drain: false }))
  }

  async client(node: Node, options: ClientOptions = MODERN, token?: string): Promise<Client> {
    const client = this.adopt(new Client(INFO, options), (each) => each.close())
    const headers = token === undefined ? {} : { authorization: `Bearer ${token}` }
    await client.connect(new StreamableHTTPClientTransport(urlOf(node), { requestInit: { headers } }))
    return client
  }
}
