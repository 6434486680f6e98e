/** Recognises the calls that a coordinated agent makes to its group, which the access action `state` permits. */

import type { CallBody } from '../../protocols/consensus/messages.ts'
import { unpack } from '../../protocols/envelope/messagepack/messagepack.ts'
import { decodeCommand } from './core/state/command.ts'
import { lockOf } from './core/state/delivery-log.ts'

/** The prefix that `AgentStateStore` gives an agent's keys. */
const STATE_KEY = /^state\/([^/]+)\//

/**
 * The agents whose state a call reads or changes. The list is empty for a call that every coordinated agent needs, such
 * as opening a session or locking a delivery. Returns undefined for any other call, including a malformed one.
 */
export function agentsOfCall(call: CallBody): string[] | undefined {
  try {
    if (call.op === 'index') return []
    if (call.op === 'read' || call.op === 'await') return agentsOfQuery(call.part, Object(unpack(call.question)))
    if (call.op !== 'propose') return undefined
    const { part, body } = decodeCommand(call.command)
    return agentsOfCommand(part, Object(body))
  } catch {
    return undefined
  }
}

/** Fields are tested in the order in which the part's state machine tests them. */
function agentsOfQuery(part: string, question: Record<string, unknown>): string[] | undefined {
  const { delivered, get, entries, granted, last } = question
  if (part === 'locks') return isDeliveryLock(granted) ? [] : undefined
  // A client sends this query to report its log position after it has lost the leader.
  if (part === 'sequences') return last === '' && Object.keys(question).length === 1 ? [] : undefined
  if (part !== 'deliveries') return undefined
  return typeof delivered === 'string' ? [] : agentsOfKeys([get ?? entries])
}

function agentsOfCommand(part: string, body: Record<string, unknown>): string[] | undefined {
  const { acquire, renew, release, leave, step } = body
  if (part === 'sessions') return []
  if (part === 'locks') return isDeliveryLock(acquire ?? renew ?? release ?? leave) ? [] : undefined
  if (part !== 'deliveries') return undefined
  const { reads, changes } = step as Record<'reads' | 'changes', unknown[][]>
  return agentsOfKeys([...reads, ...changes].map(([key]) => key))
}

function agentsOfKeys(keys: readonly unknown[]): string[] | undefined {
  const agents = new Set<string>()
  for (const key of keys) {
    const name = typeof key === 'string' ? STATE_KEY.exec(key)?.[1] : undefined
    if (name === undefined) return undefined
    agents.add(name)
  }
  return Array.from(agents, decodeURIComponent)
}

function isDeliveryLock(name: unknown): boolean {
  return typeof name === 'string' && name.startsWith(lockOf(''))
}
