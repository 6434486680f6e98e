/** Builds the contract and the handlers of the agent that represents a hosted MCP server. */

import type { Tool } from '@modelcontextprotocol/client'
import { decodeAnswer, encodeDescription } from '../../../../protocols/discovery/codec.ts'
import { MAX_CONTRACT_BYTES } from '../../../../protocols/discovery/constants.ts'
import type { RequestHandler, WithOptions } from '../../../agent/types.ts'
import { contractOf } from '../../../contracts/define.ts'
import { summarize } from '../../../contracts/summaries.ts'
import type { AgentContract, AgentDescription, OperationDescription } from '../../../contracts/types.ts'
import { nameDigest, pagesOf } from '../apps.ts'
import {
  APP_METADATA,
  FORWARDED_METHODS,
  LIST_FIELDS,
  LISTENING_METHODS,
  type ListMethod,
  REVISION_METADATA,
  TOOL_METADATA
} from '../conventions.ts'
import { MAX_CALLS } from '../relay/hosted-server.ts'
import { advertisingTasks, withTasks } from '../tasks/host.ts'
import { type ListHandlerOptions, listHandler } from './list-handler.ts'

/** Subscriptions and listeners stay open, so each holds a slot for as long as its client is connected. `MAX_CALLS` limits them. */
const LISTENER_OPTIONS = { concurrency: 2 * MAX_CALLS }
const MAX_INSTRUCTIONS = 65_536
const MAX_SUMMARY_URI = 128

export interface HostedAgentOptions extends ListHandlerOptions {
  readonly name: string
  /** By message type. */
  readonly tools: ReadonlyMap<string, Tool>
  /** How often each list has changed. */
  readonly revisions: ReadonlyMap<string, number>
}

export function hostedAgent(options: HostedAgentOptions): {
  contract: AgentContract
  handle: Record<string, WithOptions<RequestHandler>>
} {
  const { name, server, shared, tools, revisions } = options
  const { upstream } = shared
  const operations: OperationDescription[] = []
  // A tool may be called `__proto__`.
  const handle: Record<string, WithOptions<RequestHandler>> = Object.create(null)
  for (const [type, tool] of tools) {
    operations.push(operationOf(type, advertisingTasks(tool, upstream)))
    const relay: RequestHandler = (message, context) => server.handle(message, context, { shared, tool })
    handle[type] = withTasks(relay, tool, server, shared)
  }
  const hasPages = tools.values().some((tool) => pagesOf(tool).length > 0)
  const app = hasPages && { [APP_METADATA]: Array.from(tools.values(), ({ name }) => nameDigest(name)).join() }
  const capabilities = upstream.client.getServerCapabilities()
  for (const [method, capability] of Object.entries(FORWARDED_METHODS)) {
    if (capabilities?.[capability] === undefined) continue
    if (method === 'resources/subscribe' && !capabilities.resources?.subscribe) continue
    const metadata = { [REVISION_METADATA]: revisions.get(capability) ?? 0, ...(method === 'resources/read' && app) }
    operations.push({ type: method, kind: 'request', description: `The MCP method ${method}`, metadata })
    const relay: RequestHandler = (message, context) => server.handle(message, context, { shared })
    const list = Object.hasOwn(LIST_FIELDS, method) && listHandler(method as ListMethod, options)
    // A gateway also locates and ends sessions under the type of a list.
    if (list)
      handle[method] = (message, context) => (message.data instanceof Uint8Array ? relay : list)(message, context)
    else handle[method] = LISTENING_METHODS.includes(method) ? [relay, LISTENER_OPTIONS] : relay
  }
  const info = upstream.client.getServerVersion()
  const description = info?.description ?? `The MCP server ${info?.name ?? name}`
  const tags = ['mcp', ...server.sessionTags]
  const instructions = upstream.client.getInstructions()?.slice(0, MAX_INSTRUCTIONS)
  const agent = { name, description, ...(instructions && { instructions }), tags, operations, instances: 1 }
  return { contract: contractFor(agent), handle }
}

/** The tool's output schema stays in the metadata, because the reply is the whole MCP result. */
function operationOf(type: string, { name, description, inputSchema, ...rest }: Tool): OperationDescription {
  const metadata = { [TOOL_METADATA]: { ...rest, ...(name !== type && { name: name.slice(0, 64).toWellFormed() }) } }
  return { type, kind: 'request', ...(description !== undefined && { description }), input: inputSchema, metadata }
}

/** If the tools do not fit in a contract, discovery lists their summaries, and gateways fetch the rest on demand. */
function contractFor(agent: AgentDescription): AgentContract {
  const bytes = encodeDescription(agent)
  if (bytes.length <= MAX_CONTRACT_BYTES) return contractOf(decodeAnswer(bytes)[0]!)
  const operations = agent.operations.map((operation) => {
    const tool = operation.metadata?.[TOOL_METADATA] as Partial<Tool> | undefined
    const resourceUri = pagesOf(tool).find(({ length }) => length <= MAX_SUMMARY_URI)
    const summary = { name: tool?.name, ...(resourceUri && { _meta: { ui: { resourceUri } } }) }
    return tool === undefined ? operation : summarize(operation, { [TOOL_METADATA]: summary })
  })
  return contractOf({ ...agent, operations })
}
