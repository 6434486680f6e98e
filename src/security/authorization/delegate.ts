import { readDelegation, writeDelegation } from '../../../protocols/delegation/codec.ts'
import { MAX_NAME_BYTES } from '../../../protocols/delegation/constants.ts'
import type { Grant, Holder } from '../../../protocols/delegation/messages.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { invalidOption, isDuration } from '../../messaging/options.ts'

/** Who is given a right. */
export interface DelegateHolder {
  name: string
  /** The host of that agent. */
  peer: { toString(): string }
}

/** What an agent lets another do. */
export interface DelegateOptions {
  /** Default `'request'`. */
  action?: Grant['action'] | undefined
  /** Whom it may reach: an agent's name, or a topic; `*` and `>` as in rules. */
  to: string
  /** Of the messages. Default: any. */
  type?: string | undefined
  /** ms from now for which it holds, at most 2 ** 40; a delegation that is given on ends with that at the latest. Default 3,600,000: an hour, a guess. */
  ttl?: number | undefined
  /** What this agent was given itself, to be given on. Default: it is its own right. */
  delegation?: string | undefined
}

const TTL = 3_600_000
const ACTIONS = ['request', 'send', 'publish', 'pipeline']
const KEYS = new Set(['action', 'to', 'type', 'ttl', 'delegation'])

/**
 * `ERR_CONFIG` naming the key; `ERR_MALFORMED` for a `delegation` that is none, or was given on too often; `ERR_FORBIDDEN` for one that
 * another agent was given: the host signs for all of its agents, so it has to look whose it is.
 */
export function delegate(
  from: Holder,
  holder: DelegateHolder,
  options: DelegateOptions,
  now: number,
  sign: (input: Uint8Array) => Uint8Array
): string {
  const { action = 'request', to, type, ttl = TTL, delegation } = options
  for (const key in options) {
    if (!KEYS.has(key)) throw new MeshError('ERR_CONFIG', `delegate takes no ${key}`, { details: { key } })
  }
  if (!isName(holder?.name)) throw invalidOption('name', 'the name of the agent that is given the right')
  if (!isName(holder.peer?.toString())) throw invalidOption('peer', 'the PeerId of the host of that agent')
  if (!ACTIONS.includes(action)) throw invalidOption('action', `one of ${ACTIONS}`)
  if (!isName(to)) throw invalidOption('to', 'the name of an agent, or a topic')
  if (type !== undefined && !isName(type)) throw invalidOption('type', 'a text that is not empty')
  if (!isDuration(ttl)) throw invalidOption('ttl', 'a number of ms, not negative')
  const held = delegation === undefined ? undefined : readDelegation(delegation).grants.at(-1)!
  if (held !== undefined && (held.peer !== from.peer || held.agent !== from.agent)) {
    throw new MeshError('ERR_FORBIDDEN', `${from.agent} cannot give on what ${held.agent} was given`)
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
