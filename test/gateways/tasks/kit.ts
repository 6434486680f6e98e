/** A mesh with a control plane and two gateways, one for local tasks and one for replicated tasks. */

import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { toNodeHandler } from '@modelcontextprotocol/node'
import { createMcpHandler, type McpServer } from '@modelcontextprotocol/server'
import type { Payload } from '../../../protocols/envelope/message/message.ts'
import type { Node, NodeOptions } from '../../../src/index.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { HTTP, type Scope } from '../mcp/kit.ts'

export interface Gateways {
  /** Has the default of the option `tasks`. */
  readonly local: Node
  /** Is also the only voter. */
  readonly replicated: Node
  join(options?: NodeOptions): Promise<Node>
}

export async function startGateways(scope: Scope): Promise<Gateways> {
  const expose = ['*']
  const replicated = await scope.node({
    logger: false,
    dataDir: scope.use(await temporaryFolder()).path,
    controlPlane: { expect: 1 },
    transports: HTTP,
    a2a: { expose, tasks: 'replicated' },
    mcp: { expose, tasks: 'replicated' }
  })
  const join = async (options?: NodeOptions): Promise<Node> => {
    const node = await scope.node({ logger: false, bootstrap: replicated.multiaddrs, ...options })
    await node.ready()
    return node
  }
  const local = await join({ transports: HTTP, a2a: { expose }, mcp: { expose } })
  await replicated.jobs.counts({ timeout: 30_000 })
  return { local, replicated, join }
}

async function serve(scope: Scope, listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, '127.0.0.1')
  scope.defer(() => server.close().closeAllConnections())
  await once(server, 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

export function serveMcp(scope: Scope, create: () => McpServer): Promise<string> {
  const handle = toNodeHandler(createMcpHandler(create))
  return serve(scope, (request, response) => void handle(request as never, response))
}

/** The texts of all artifacts of an A2A task. */
export function textsOf({ artifacts = [] }: Payload): string[] {
  return artifacts.flatMap(({ parts }: Payload) => parts.map(({ text, data }: Payload) => text ?? data.content[0].text))
}
