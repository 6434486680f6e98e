/** Builds the contract and the handlers of the agent that represents a hosted MCP server. */

import { Readable } from 'node:stream'
import type { Progress, Tool } from '@modelcontextprotocol/client'
import type { RequestHandler } from '../../agent/types.ts'
import { defineAgent } from '../../contracts/define.ts'
import type { AgentContract } from '../../contracts/types.ts'
import {
  FORWARDED_METHODS,
  type ForwardedMethod,
  PROGRESS_EXTENSION,
  REVISION_METADATA,
  TOOL_METADATA,
  type ToolPart
} from './conventions.ts'
import type { Upstream } from './upstream.ts'

/** An MCP server cannot be slowed down, so further progress is dropped while the caller is this far behind. */
const MAX_QUEUED_PROGRESS = 256

export interface HostedAgentOptions {
  readonly name: string
  readonly upstream: Upstream
  readonly tools: readonly Tool[]
  /** How often each list has changed. */
  readonly revisions: ReadonlyMap<string, number>
  /** Rejects with the error that the caller should see. */
  rethrow(error: unknown): Promise<never>
}

export function hostedAgent({ name, upstream, tools, revisions, rethrow }: HostedAgentOptions): {
  contract: AgentContract
  handle: Record<string, RequestHandler>
} {
  const requests: Record<string, object> = {}
  const handle: Record<string, RequestHandler> = {}
  const callTool: RequestHandler = (message, { signal }) =>
    message.extensions?.[PROGRESS_EXTENSION] === true
      ? withProgress((onProgress) => upstream.callTool(message, signal, onProgress).catch(rethrow))
      : upstream.callTool(message, signal).catch(rethrow)
  for (const { name: type, description, inputSchema, execution, ...rest } of tools) {
    if (execution?.taskSupport === 'required') continue
    // The tool's output schema stays in the metadata, because the reply is the whole MCP result.
    requests[type] = { description, input: inputSchema, metadata: { [TOOL_METADATA]: rest } }
    handle[type] = callTool
  }
  const capabilities = upstream.client.getServerCapabilities()
  for (const [method, capability] of Object.entries(FORWARDED_METHODS)) {
    if (capabilities?.[capability] === undefined) continue
    const metadata = { [REVISION_METADATA]: revisions.get(capability) ?? 0 }
    requests[method] = { description: `The MCP method ${method}`, metadata }
    handle[method] = (message, { signal }) =>
      upstream.forward(method as ForwardedMethod, message, signal).catch(rethrow)
  }
  const info = upstream.client.getServerVersion()
  const description = info?.description ?? `The MCP server ${info?.name ?? name}`
  return { contract: defineAgent({ name, description, tags: ['mcp'], requests }), handle }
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
