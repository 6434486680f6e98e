/** The ways in which a client reaches a server: directly, or through a gateway and a host on different nodes. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { PassThrough } from 'node:stream'
import { run } from '../../../../src/cli/run.ts'
import type { McpCommandServer, McpUrlServer } from '../../../../src/gateways/mcp/config.ts'
import type { Node } from '../../../../src/index.ts'
import { until } from '../../../kit/until.ts'
import { HTTP, type Scope, urlOf } from '../kit.ts'
import { REVISIONS } from './wire.ts'
import type { Endpoint } from './wire-client.ts'

export type Server = McpCommandServer | McpUrlServer

/** The agent name of the server under test. */
export const NAME = 'hosted'
export const CLIENTS = REVISIONS.flatMap((revision) =>
  (['HTTP', 'stdio'] as const).map((transport) => ({ revision, transport }))
)

export function directly(scope: Scope, server: Server): Endpoint {
  if ('url' in server) return new URL(server.url)
  const child = spawn(server.command, server.args ?? [], { stdio: ['pipe', 'pipe', 'ignore'] })
  const closed = once(child, 'close')
  scope.defer(async () => {
    child.kill('SIGKILL')
    await closed
  })
  return { input: child.stdin, output: child.stdout }
}

/** Returns the gateway. */
export async function host(scope: Scope, server: Server): Promise<Node> {
  const gateway = await scope.node({ transports: HTTP, mcp: { expose: [NAME] } })
  await scope.node({ bootstrap: gateway.multiaddrs, mcp: { servers: { [NAME]: { ...server, trustRoots: true } } } })
  await until('the hosted server', () => gateway.agents(NAME).length > 0)
  return gateway
}

/** Over stdio, `phoenix mcp serve` joins the mesh as a third node. */
export function throughMesh(scope: Scope, gateway: Node, transport: 'HTTP' | 'stdio'): Endpoint {
  if (transport === 'HTTP') return urlOf(gateway)
  const [stdin, stdout] = [new PassThrough(), new PassThrough()]
  const cli = { env: {}, stdin, stdout, stderr: process.stderr, signal: new AbortController().signal }
  const exited = run(['mcp', 'serve', '--bootstrap', String(gateway.multiaddrs[0]), '--expose', NAME], cli)
  scope.defer(async () => {
    stdin.end()
    await exited
  })
  return { input: stdin, output: stdout }
}
