import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import type { Node, NodeEvent } from '../../../../src/index.ts'
import { INFO, MODERN, type Scope, stdioServer, urlOf } from '../kit.ts'

export const STATEFUL = stdioServer(new URL('./stateful-server.ts', import.meta.url))
const tokenOf = (name: string): string => `${name}-0123456789abcdef`
const tokens = Object.fromEntries(['ada', 'bob', 'eve'].map((name) => [name, tokenOf(name)]))
export const GATEWAY = { transports: { http2: { listen: '127.0.0.1:0', tokens } }, mcp: { expose: ['*'] } }

export interface User {
  readonly client: Client
  /** The messages of the questions that this client was asked. */
  readonly asked: string[]
  beforeAnswer(): unknown
  /** An error result rejects with its text, `code` and `retryable`. */
  // biome-ignore lint/suspicious/noExplicitAny: a tool's JSON
  call(tool: string, args?: Record<string, unknown>, signal?: AbortSignal): Promise<any>
}

/** With several gateways, each HTTP request goes to the next one. */
export async function connect(
  scope: Scope,
  gateways: Node | Node[],
  name: string,
  modern = false,
  id?: string
): Promise<User> {
  const urls = (): URL[] => [gateways].flat().map(urlOf)
  const options = { capabilities: { elicitation: {}, roots: {} }, ...(modern && MODERN) }
  const client = scope.adopt(new Client(INFO, options), (each) => each.close())
  const user: User = {
    client,
    asked: [],
    beforeAnswer() {},
    async call(tool, args = {}, signal = new AbortController().signal) {
      const result = await client.callTool({ name: `s_${tool}`, arguments: args }, { signal, timeout: 120_000 })
      if (!result.isError) return result.structuredContent
      const error = new Error(`The call of "${tool}" by ${name} failed: ${JSON.stringify(result.content)}`)
      throw Object.assign(error, result._meta?.['phoenix-mesh/error'])
    }
  }
  client.setRequestHandler('roots/list', () => ({ roots: [{ uri: `file:///${name}` }] }))
  client.setRequestHandler('elicitation/create', async ({ params }) => {
    user.asked.push(params.message)
    await user.beforeAnswer()
    return { action: 'accept', content: { by: name, to: params.message } }
  })
  let requests = 0
  await client.connect(
    new StreamableHTTPClientTransport(urls()[0]!, {
      requestInit: { headers: { authorization: `Bearer ${tokenOf(name)}`, ...(id && { 'mcp-session-id': id }) } },
      fetch: (_, init) => fetch(urls()[requests++ % urls().length]!, init)
    })
  )
  return user
}

/** The list grows as events of this kind occur. */
export function eventsOf<Kind extends NodeEvent['kind']>(node: Node, kind: Kind): Extract<NodeEvent, { kind: Kind }>[] {
  const events: NodeEvent[] = []
  void (async () => {
    for await (const event of node.events()) if (event.kind === kind) events.push(event)
  })()
  return events as never
}
