/** The MCP server that presents the mesh to one caller, on any transport. */

import {
  type CallToolResult,
  type JSONRPCRequest,
  ProtocolError,
  ProtocolErrorCode,
  type ServerContext,
  type Tool
} from '@modelcontextprotocol/server'
import { MeshError } from '../../../../protocols/errors.ts'
import { findOnceHosted } from '../../../agent/agent.ts'
import { isJsonObject } from '../../json-values.ts'
import { APPS, declaresApps, mapPages, pagesOf } from '../apps.ts'
import { errorResultOf } from '../calls/agent-result.ts'
import type { ClientSession } from '../calls/client-session.ts'
import type { ClientChannel } from '../calls/hosted-calls.ts'
import { withOwnUris } from '../calls/hosted-content.ts'
import { HostedLists } from '../calls/hosted-lists.ts'
import { callAgentTool } from '../calls/tool-call.ts'
import { type MeshTool, mayBeToolOf } from '../catalog/tool-definitions.ts'
import { forRevision } from '../catalog/tool-schemas.ts'
import { IMPLEMENTATION, RESOURCE_LISTS } from '../conventions.ts'
import { invalidParams, isJsonRpcError, stringIn, toProtocolError, traceOf } from '../mesh-requests.ts'
import type { JsonObject, Outcome } from '../relay/frames.ts'
import { TASK_CAPABILITIES } from '../tasks/caller-tasks.ts'
import type { CallerView } from './caller-view.ts'
import { channelOf } from './client-channel.ts'
import { RelayServer } from './relay-server.ts'

/** Fixed, because a server with resources or prompts may join the mesh after the client has connected. */
const capabilities = {
  tools: { listChanged: true },
  resources: { listChanged: true, subscribe: true },
  prompts: { listChanged: true },
  completions: {},
  logging: {},
  ...TASK_CAPABILITIES,
  extensions: { ...TASK_CAPABILITIES.extensions, ...APPS }
}

/** The methods that `RelayedRequest` serves. */
export const RELAYED_METHODS: ReadonlySet<string> = new Set([
  'tools/call',
  'resources/read',
  'resources/subscribe',
  'resources/unsubscribe',
  'prompts/get',
  'completion/complete'
])

export function createMeshServer(view: CallerView, session: ClientSession, instructions?: string): RelayServer {
  const { catalog, hosted, content } = view
  const server = new RelayServer(IMPLEMENTATION, { capabilities, ...(instructions !== undefined && { instructions }) })
  const lists = (context: ServerContext): HostedLists =>
    new HostedLists(catalog, hosted, { signal: context.mcpReq.signal, trace: traceOf(context), client: session.id })
  server.setRequestHandler('tools/list', async ({ params }, context) => {
    const { modern, id, capabilities } = channelOf(server, context, session, 0).profile
    const hasApps = modern || id !== undefined ? declaresApps(capabilities) : undefined
    const page = await catalog.listTools(params?.cursor, hasApps)
    const tools = page.tools.map((tool) => forRevision(tool, context.mcpReq.envelope !== undefined))
    if (!tools.some((tool) => pagesOf(tool).length > 0)) return { ...page, tools }
    const [uriOf, { tools: known }] = await Promise.all([content.publicUris(), catalog.recent()])
    return {
      ...page,
      tools: tools.map((tool) => mapPages(tool, (uri) => uriOf(known.get(tool.name)?.agent ?? '', uri)))
    }
  })
  for (const method of RESOURCE_LISTS) {
    server.setRequestHandler(
      method,
      ({ params }, context) => lists(context).listResources(method, content.publicUris(), params?.cursor) as never
    )
  }
  server.setRequestHandler('prompts/list', ({ params }, context) => lists(context).listPrompts(params?.cursor))
  server.setRequestHandler('logging/setLevel', ({ params }) => {
    session.setLogLevel(params.level)
    return {}
  })
  server.relay((request, context) => new RelayedRequest(view, session, server, context).serve(request))
  view.tasks.install(server)
  return server
}

/** A server for a long-lived connection, which also sends notifications outside requests until it is closed. */
export function createNotifyingServer(view: CallerView, session: ClientSession, instructions?: string): RelayServer {
  const server = createMeshServer(view, session, instructions)
  const sink: ClientSession['sink'] = (notification) => server.sendRaw(notification)
  const stopTaskReports = view.tasks.listen(server, session.id)
  const stopListReports = view.catalog.onChange((list) => sink({ method: `notifications/${list}/list_changed` }))
  session.sink = sink
  server.onclose = () => {
    if (session.sink === sink) session.sink = undefined
    stopListReports()
    stopTaskReports()
  }
  return server
}

/** The JSON-RPC response to text that is not JSON. */
export function parseErrorOf(error: unknown): object {
  return { jsonrpc: '2.0', id: null, error: { code: ProtocolErrorCode.ParseError, message: (error as Error).message } }
}

/** One request whose parameters and result pass through without validation. */
class RelayedRequest {
  readonly #view: CallerView
  readonly #session: ClientSession
  readonly #server: RelayServer
  readonly #context: ServerContext

  constructor(view: CallerView, session: ClientSession, server: RelayServer, context: ServerContext) {
    this.#view = view
    this.#session = session
    this.#server = server
    this.#context = context
  }

  serve({ method, params = {} }: JSONRPCRequest): Promise<Outcome> {
    if (method === 'tools/call') return this.#callTool(params)
    return this.#serveContent(method, this.#withRound(params)).catch((error: unknown) => {
      throw error instanceof ProtocolError ? error : toProtocolError(error)
    })
  }

  async #serveContent(method: string, params: JsonObject): Promise<Outcome> {
    const channel = this.#channel()
    const { content } = this.#view
    if (method === 'resources/read') return content.readResource(params, channel)
    if (method === 'prompts/get') return content.getPrompt(params, channel)
    if (method === 'completion/complete') return content.complete(params, channel)
    if (method === 'resources/subscribe') return content.subscribe(params, this.#session, channel.profile)
    if (method !== 'resources/unsubscribe')
      throw new ProtocolError(ProtocolErrorCode.MethodNotFound, 'Method not found')
    this.#session.unsubscribe(stringIn(params, 'uri'))
    return { result: {} }
  }

  async #callTool(params: JsonObject): Promise<Outcome> {
    const { catalog, hosted, settings } = this.#view
    const name = stringIn(params, 'name')
    const tool = await findOnceHosted(catalog.agent(), {
      find: () => catalog.tool(name),
      concerns: (agent) => catalog.exposes(agent) && mayBeToolOf(agent, name),
      signal: this.#context.mcpReq.signal
    }).catch((error: unknown) => {
      if (error instanceof MeshError && error.code === 'ERR_NO_RESPONDERS') return error
      throw error
    })
    if (tool instanceof MeshError) return { result: errorResultOf(tool) }
    if (tool === undefined) {
      const parked = hosted.parkedCallOf(this.#withRound(params))
      if (parked !== undefined) return this.#callHosted({ ...parked, idempotent: false }, params)
      throw invalidParams(`Unknown tool "${name}". Its agent may be down, not exposed, or closed to this caller.`)
    }
    if (!isJsonObject(params.arguments ?? {})) throw invalidParams('"arguments" must be an object.')
    const peer = async (): Promise<string | undefined> => {
      const isPool = tool.kind === 'hosted' && (await catalog.describe(tool.agent))?.instances !== 1
      return isPool ? hosted.pins.peerOf(tool.agent, tool.type, this.#session.id) : undefined
    }
    const own = tool.kind === 'hosted' ? withOwnUris(tool.agent, params) : params
    const task = this.#view.tasks.call(tool, own, this.#context, { session: this.#session.id, peer })
    if (task !== undefined) return { result: await task }
    if (tool.kind === 'hosted') return this.#callHosted(tool, own, tool.definition.outputSchema)
    const result = await callAgentTool(catalog.agent(), tool, params, this.#channel(), settings)
    const { outputSchema } = forRevision(tool.definition, this.#context.mcpReq.envelope !== undefined)
    return { result: this.#server.projectCallToolResult(result, outputSchema) }
  }

  async #callHosted(
    { agent, type, idempotent }: Pick<MeshTool, 'agent' | 'type' | 'idempotent'>,
    { task: _, ...params }: JsonObject,
    outputSchema?: Tool['outputSchema']
  ): Promise<Outcome> {
    const channel = this.#channel()
    if (!channel.profile.modern) this.#session.followLogs(agent)
    const request = { agent, type, params: this.#withRound(params), idempotent }
    const outcome = await this.#view.hosted.call(request, channel).catch((error: unknown): Outcome => {
      if (isJsonRpcError(error)) throw toProtocolError(error)
      return { result: errorResultOf(error) }
    })
    // The call may have opened the caller's session, or lost its host.
    if (!channel.profile.modern) this.#session.followLogs(agent)
    const present = (each: Outcome): Promise<Outcome> => this.#view.content.present(agent, each)
    if ('error' in outcome || outcome.result.resultType === 'input_required') return present(outcome)
    // Revision 2026-07-28 requires content, and earlier ones allow only an object as structured content.
    const result = (channel.profile.modern ? { content: [], ...outcome.result } : outcome.result) as CallToolResult
    const isAsItIs = channel.profile.modern || (result.structuredContent === null && outputSchema === undefined)
    return present({ result: isAsItIs ? result : this.#server.projectCallToolResult(result, outputSchema) })
  }

  #channel(): ClientChannel {
    return channelOf(this.#server, this.#context, this.#session, this.#view.settings.maxBytes)
  }

  /** The SDK has taken a 2026 client's answers and state out of the parameters. */
  #withRound(params: JsonObject): JsonObject {
    const { inputResponses, requestState } = this.#context.mcpReq
    return { ...params, inputResponses, requestState: requestState() }
  }
}
