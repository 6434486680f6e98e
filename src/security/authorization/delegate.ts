/** Issues delegations: signed tokens that lend one agent's permission to another. */

import { readDelegation, writeDelegation } from '../../../protocols/delegation/codec.ts'
import { MAX_NAME_BYTES } from '../../../protocols/delegation/constants.ts'
import type { Grant, Holder } from '../../../protocols/delegation/messages.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { invalidOption } from '../../base/core/option-errors.ts'
import { isDuration } from '../../messaging/options/options.ts'

/** The agent that receives the permission. */
export interface DelegateHolder {
  name: string
  /** PeerId of the agent's host. */
  peer: { toString(): string }
}

/** The scope of a delegation. */
export interface DelegateOptions {
  /** Default `'request'`. */
  action?: Grant['action'] | undefined
  /** The agent or topic that the holder may reach. Accepts `*` and `>`, as rules do. */
  to: string
  /** The permitted message type. Default: any. */
  type?: string | undefined
  /** Validity in ms, at most 2 ** 40. A delegation never outlives its parent. Default 3,600,000 (one hour). */
  ttl?: number | undefined
  /** A delegation that this agent holds and passes on. By default the agent delegates its own permission. */
  delegation?: string | undefined
}

const DEFAULT_TTL_MS = 3_600_000
const ACTIONS = ['request', 'send', 'publish', 'pipeline']
const KEYS = new Set(['action', 'to', 'type', 'ttl', 'delegation'])

/**
 * Throws `ERR_CONFIG` for an invalid option, and `ERR_MALFORMED` if the parent delegation is invalid or its chain is
 * too long. Throws `ERR_FORBIDDEN` if the parent belongs to another agent: the host signs for all of its agents, so
 * only it can check this.
 */
export function delegate(
  from: Holder,
  holder: DelegateHolder,
  options: DelegateOptions,
  now: number,
  sign: (input: Uint8Array) => Uint8Array
): string {
  const { action = 'request', to, type, ttl = DEFAULT_TTL_MS, delegation } = options
  for (const key in options) {
    if (!KEYS.has(key))
      throw new MeshError('ERR_CONFIG', `delegate() has no option "${key}". Use action, to, type, ttl or delegation.`, {
        details: { key }
      })
  }
  if (!isName(holder?.name)) throw invalidOption('name', 'the name of the agent that receives the permission')
  if (!isName(holder.peer?.toString())) throw invalidOption('peer', 'the PeerId of the host of that agent')
  if (!ACTIONS.includes(action)) throw invalidOption('action', `one of ${ACTIONS}`)
  if (!isName(to)) throw invalidOption('to', 'the name of an agent, or a topic')
  if (type !== undefined && !isName(type)) throw invalidOption('type', 'a non-empty string')
  if (!isDuration(ttl)) throw invalidOption('ttl', 'a non-negative number of ms')
  const held = delegation === undefined ? undefined : readDelegation(delegation).grants.at(-1)!
  if (held !== undefined && (held.peer !== from.peer || held.agent !== from.agent)) {
    throw new MeshError('ERR_FORBIDDEN', `${from.agent} cannot pass on a delegation that was issued to ${held.agent}`)
  }
  const until = Math.floor(now + ttl)
  return writeDelegation(
    from,
    delegation,
    { peer: holder.peer.toString(), agent: holder.name, action, to, type, until },
    sign
  )
}

function isName(value: unknown): value is string {
  return typeof value === 'string' && value !== '' && Buffer.byteLength(value) <= MAX_NAME_BYTES
}
