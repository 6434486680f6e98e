/** The control operations behind `phoenix mcp serve`. The MCP server runs in the node, and the command relays lines. */

import * as v from 'valibot'
import { MeshError } from '../../../protocols/errors.ts'
import type { Agent } from '../../agent/agent.ts'
import { exposeSchema } from '../../gateways/expose.ts'
import { JOIN_GATE, type JoinGate } from '../../gateways/gateway.ts'
import type { StdioSession } from '../../gateways/mcp/serve/stdio-session.ts'
import type { TurnJobs } from '../../jobs/turns.ts'
import type { Node } from '../../node/node.ts'
import { systemClock } from '../../system/clock.ts'
import type { Operations } from '../../system/control/types.ts'
import { loadFeature } from '../../system/optional-features.ts'
import { parseParameters } from './parameters.ts'

const serve = v.object({ expose: exposeSchema })
const input = v.object({ id: v.number(), line: v.nullable(v.string()) })

export function mcpOperations(node: Node, sender: (signal: AbortSignal) => Promise<Agent>): Operations {
  const sessions = new Map<number, StdioSession>()
  let nextId = 0
  return {
    /** Yields the session's id, and then the lines for the client. */
    mcpServe: async function* (params, signal) {
      const { expose } = parseParameters(serve, params)
      const { StdioSession } = await loadFeature('MCP', import('../../gateways/mcp/serve/stdio-session.ts'))
      const { GatewayTasks } = await loadFeature('MCP', import('../../gateways/mcp/tasks/gateway-tasks.ts'))
      const { limits, mcp } = node.config
      const settings = { clock: systemClock, maxBytes: limits.messageBytes, limit: limits }
      const caller = await sender(signal)
      const store = new GatewayTasks({ ...settings, storage: mcp?.tasks, jobs: () => node.jobs as TurnJobs })
      using _tasks = { [Symbol.dispose]: () => store.stop() }
      const gate = (node as { [JOIN_GATE]?: JoinGate })[JOIN_GATE]
      await using session = new StdioSession(caller, expose, { ...settings, tasks: store }, () => gate?.hold(expose))
      signal.addEventListener('abort', () => void session[Symbol.asyncDispose](), { once: true })
      const id = nextId++
      sessions.set(id, session)
      try {
        yield id
        yield* session.output
      } finally {
        sessions.delete(id)
      }
    },
    /** Passes on one line from the client. Null ends the session. */
    mcpInput: (params) => {
      const { id, line } = parseParameters(input, params)
      const session = sessions.get(id)
      if (session === undefined) throw new MeshError('ERR_STOPPED', 'The MCP session has ended.')
      return line === null ? session[Symbol.asyncDispose]() : session.receive(line)
    }
  }
}
