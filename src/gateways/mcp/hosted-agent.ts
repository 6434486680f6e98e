/** Builds the contract and the handlers of the agent that represents a hosted MCP server. */

import { Readable } from 'node:stream'
import type { Progress, Tool } from '@modelcontextprotocol/client'
import { decodeAnswer, encodeDescription } from '../../../protocols/discovery/codec.ts'
import { MAX_CONTRACT_BYTES } from '../../../protocols/discovery/constants.ts'
import type { RequestHandler } from '../../agent/types.ts'
import { contractOf } from '../../contracts/define.ts'
import { summarize } from '../../contracts/summaries.ts'
import type { AgentContract, AgentDescription, OperationDescription } from '../../contracts/types.ts'
import {
  FORWARDED_METHODS,
  type ForwardedMethod,
  LIST_FIELDS,
  type ListMethod,
  PROGRESS_EXTENSION,
  REVISION_METADATA,
  TOOL_METADATA,
  type ToolPart
} from './conventions.ts'
import { type ListHandlerOptions, listHandler } from './list-handler.ts'
import { advertisingTasks, withTasks } from './tasks/host.ts'

/** An MCP server cannot be slowed down, so further progress is dropped while the caller is this far behind. */
const MAX_QUEUED_PROGRESS = 256

export interface HostedAgentOptions extends ListHandlerOptions {
  readonly name: string
  /** By message type. */
  readonly tools: ReadonlyMap<string, Tool>
  /** How often each list has changed. */
  readonly revisions: ReadonlyMap<string, number>
}

export function hostedAgent(options: HostedAgentOptions): {
  contract: AgentContract
  handle: Record<string, RequestHandler>
} {
  const { name, upstream, tools, revisions, rethrow } = options
  const operations: OperationDescription[] = []
  // A tool may be called `__proto__`.
  const handle: Record<string, RequestHandler> = Object.create(null)
  const callTool: RequestHandler = (message, { signal }) => {
    const tool = tools.get(message.type)!
    return message.extensions?.[PROGRESS_EXTENSION] === true
      ? withProgress((onProgress) => upstream.callTool(tool, message, signal, onProgress).catch(rethrow))
      : upstream.callTool(tool, message, signal).catch(rethrow)
  }
  for (const [type, tool] of tools) {
    operations.push(operationOf(type, advertisingTasks(tool, upstream.client)))
    handle[type] = withTasks(callTool, tool, upstream)
  }
  const capabilities = upstream.client.getServerCapabilities()
  for (const [method, capability] of Object.entries(FORWARDED_METHODS)) {
    if (capabilities?.[capability] === undefined) continue
    const metadata = { [REVISION_METADATA]: revisions.get(capability) ?? 0 }
    operations.push({ type: method, kind: 'request', description: `The MCP method ${method}`, metadata })
    handle[method] = Object.hasOwn(LIST_FIELDS, method)
      ? listHandler(method as ListMethod, options)
      : (message, { signal }) => upstream.forward(method as ForwardedMethod, message, signal).catch(rethrow)
  }
  const info = upstream.client.getServerVersion()
  const description = info?.description ?? `The MCP server ${info?.name ?? name}`
  return { contract: contractFor({ name, description, tags: ['mcp'], operations, instances: 1 }), handle }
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
    return tool === undefined ? operation : summarize(operation, { [TOOL_METADATA]: { name: tool.name } })
  })
  return contractOf({ ...agent, operations })
}

async function* withProgress(
  call: (onProgress: (progress: Progress) => void) => Promise<unknown>
): AsyncGenerator<ToolPart> {
  const queue = new Readable({ objectMode: true, read() {} })
  const result = call((progress) => {
    if (queue.readableLength < MAX_QUEUED_PROGRESS) queue.push({ progress })
  })
  const end = (): boolean => queue.push(null)
  result.then(end, end)
  yield* queue
  yield { result: await result }
}
