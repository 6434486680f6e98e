/** Runs an MCP tool call on an agent's own handler. */

import type { CallToolResult } from '@modelcontextprotocol/server'
import { MeshError, propertyOf } from '../../../../protocols/errors.ts'
import type { Agent } from '../../../agent/agent.ts'
import type { Clock } from '../../../base/ports.ts'
import { fromJsonValue, toJsonValue } from '../../json-values.ts'
import { deliver } from '../../tasks/deliver.ts'
import { every } from '../../timers.ts'
import type { MeshTool } from '../catalog/tool-definitions.ts'
import { dataOf } from '../catalog/tool-schemas.ts'
import type { JsonObject } from '../relay/frames.ts'
import { agentResultOf, errorResultOf, summaryOf, textOf } from './agent-result.ts'
import type { ClientChannel } from './hosted-calls.ts'

/** A quarter of the official clients' timeout, which they can restart on progress. */
const HEARTBEAT_MS = 15_000

/** Carries out one `tools/call` as a mesh request, stream or message. `maxBytes` limits the collected parts of a stream. */
export async function callAgentTool(
  caller: Agent,
  tool: MeshTool,
  params: JsonObject,
  { signal, trace, notify }: ClientChannel,
  { clock, maxBytes }: { readonly clock: Pick<Clock, 'after'>; readonly maxBytes: number }
): Promise<CallToolResult> {
  const { agent, type, kind, idempotent } = tool
  const progressToken = propertyOf(params._meta, 'progressToken')
  let progress = 0
  const report = (message?: string): Promise<void> =>
    notify({ method: 'notifications/progress', params: { progress: ++progress, message, progressToken } })
  const heartbeat = progressToken === undefined ? undefined : every(clock, HEARTBEAT_MS, () => void report())
  try {
    const data = fromJsonValue(dataOf(tool, (params.arguments ?? {}) as JsonObject))
    if (kind === 'message') {
      const { id, status } = await deliver(caller, agent, data, { type, trace, signal })
      return agentResultOf({ id, status })
    }
    // An MCP client cancels the request at its own timeout. The handler's `maxDuration` still ends it.
    const options = { type, trace, signal, idempotent, timeout: Infinity }
    if (kind === 'request') return agentResultOf(toJsonValue((await caller.request(agent, data, options)).data))
    const parts: unknown[] = []
    let bytes = 0
    for await (const part of caller.stream(agent, data, options)) {
      const json = toJsonValue(part.data)
      bytes += Buffer.byteLength(textOf(json)) + 1
      if (bytes > maxBytes) {
        const message = `The stream does not fit in one tool result of ${maxBytes} bytes (limits.messageBytes).`
        throw new MeshError('ERR_MESSAGE_TOO_LARGE', message)
      }
      parts.push(json)
      if (progressToken !== undefined) await report(summaryOf(json))
    }
    return agentResultOf(parts)
  } catch (error) {
    return errorResultOf(error)
  } finally {
    heartbeat?.cancel()
  }
}
