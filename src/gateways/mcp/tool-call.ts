/** Runs an MCP tool call on an agent's own handler. */

import type { CallToolResult, Progress, ServerContext } from '@modelcontextprotocol/server'
import type { DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import { MeshError, toRemoteShape } from '../../../protocols/errors.ts'
import type { Agent } from '../../agent/agent.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { RequestOptions } from '../../messaging/types.ts'
import { fromJsonValue, toJsonValue } from '../json-values.ts'
import { deliver } from '../tasks/deliver.ts'
import { agentResultOf, summaryOf } from './agent-result.ts'
import { requestOptionsOf } from './mesh-requests.ts'
import type { CallerTasks } from './tasks/caller-tasks.ts'
import type { MeshTool } from './tool-definitions.ts'
import { dataOf } from './tool-schemas.ts'

/** A quarter of the official clients' timeout, which they can restart on progress. */
const HEARTBEAT_MS = 15_000
/** The approximate size of a progress notification without its message. */
const NOTIFICATION_BYTES = 128

export interface ToolCallSettings {
  readonly clock: Pick<Clock, 'after' | 'monotonic'>
  /** For the messages of hosted servers. */
  readonly limit: DecodeLimit
  /** Limits the collected parts of a stream. Also limits a call's progress, which the SDK buffers without bound. */
  readonly maxBytes: number
  /** The caller's tasks. */
  readonly tasks?: CallerTasks
}

interface Bounds {
  readonly clock: Pick<Clock, 'after'>
  readonly maxBytes: number
}

/** One `tools/call`, carried out as a mesh request, stream or message. */
export class ToolCall {
  readonly #caller: Agent
  readonly #tool: MeshTool
  readonly #context: ServerContext
  readonly #settings: Bounds
  readonly #options: RequestOptions
  readonly #progressToken: string | number | undefined
  #progress: number | undefined
  #progressBytes = 0
  #heartbeat: Timer | undefined

  constructor(caller: Agent, tool: MeshTool, context: ServerContext, settings: Bounds) {
    this.#caller = caller
    this.#tool = tool
    this.#context = context
    this.#settings = settings
    this.#options = requestOptionsOf(context, tool.type)
    this.#progressToken = context.mcpReq._meta?.progressToken
  }

  /** A failure becomes an error result, which the model can read. */
  async run(args: Record<string, unknown>): Promise<CallToolResult> {
    try {
      if (this.#progressToken !== undefined) this.#scheduleHeartbeat()
      const json = await this.#callAgent(fromJsonValue(dataOf(this.#tool, args)))
      return agentResultOf(json)
    } catch (error) {
      return errorResultOf(error)
    } finally {
      this.#heartbeat?.cancel()
    }
  }

  async #callAgent(data: unknown): Promise<unknown> {
    const { agent, kind, idempotent } = this.#tool
    const options = { ...this.#options, idempotent }
    if (kind === 'request') return toJsonValue((await this.#caller.request(agent, data, options)).data)
    if (kind === 'stream') return this.#collect(data, options)
    const { id, status } = await deliver(this.#caller, agent, data, { ...this.#options, timeout: undefined })
    return { id, status }
  }

  async #collect(data: unknown, options: RequestOptions): Promise<unknown[]> {
    const { maxBytes } = this.#settings
    const parts: unknown[] = []
    let bytes = 0
    for await (const part of this.#caller.stream(this.#tool.agent, data, options)) {
      const json = toJsonValue(part.data)
      const text = textOf(json)
      bytes += Buffer.byteLength(text) + 1
      if (bytes > maxBytes) {
        const message = `The stream does not fit in one tool result of ${maxBytes} bytes (limits.messageBytes).`
        throw new MeshError('ERR_MESSAGE_TOO_LARGE', message)
      }
      parts.push(json)
      await this.#report({ progress: (this.#progress ?? 0) + 1, message: summaryOf(json) })
    }
    return parts
  }

  #scheduleHeartbeat(): void {
    this.#heartbeat = this.#settings.clock.after(HEARTBEAT_MS, () => {
      void this.#report({ progress: (this.#progress ?? 0) + 1 })
      this.#scheduleHeartbeat()
    })
  }

  async #report(update: Progress): Promise<void> {
    if (this.#progressToken === undefined) return
    this.#progress = update.progress
    this.#progressBytes += NOTIFICATION_BYTES + (update.message?.length ?? 0)
    if (this.#progressBytes > this.#settings.maxBytes) return
    const params = { ...update, progressToken: this.#progressToken }
    // This fails only if the client is gone, which also cancels the call.
    await this.#context.mcpReq.notify({ method: 'notifications/progress', params }).catch(() => {})
  }
}

export function errorResultOf(error: unknown): CallToolResult {
  const { code, message, retryable } = toRemoteShape(error)
  return {
    isError: true,
    content: [{ type: 'text', text: `${code}: ${message}` }],
    _meta: { 'phoenix-mesh/error': { code, retryable } }
  }
}

function textOf(json: unknown): string {
  return typeof json === 'string' ? json : JSON.stringify(json)
}
