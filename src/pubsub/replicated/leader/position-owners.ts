/** Decides which nodes may use a position, among those that may subscribe to its pattern. */

import type { EntryChange } from '../../../../protocols/replicated-topics/messages.ts'
import { CONTROL_PLANE } from '../../../base/core/control-plane.ts'
import type { TopicAuthorizer } from '../../common/topic-authorizer.ts'
import type { Consumer } from '../core/topic-table.ts'
import { agentOf } from './positions.ts'
import { isReservation } from './reservations.ts'

/** The entry with a consumer's `Ownership` as JSON. The table stores it without reading it. */
export const OWNERS = 'owners'

/** The most names that a shared position records. */
const MAX_NAMES = 16

/**
 * `names` are roles and bound agent names. Peer IDs are never recorded, because they change with each start.
 *
 * - `owned`: a node with one of the names may use and delete the position.
 * - `declared`: the first member will own it.
 * - `shared`: any node may join, and its name is recorded. Only a node with all the names may delete the position.
 *   This is the state of a position that is older than the rules, or that began without `durable` or without a name.
 */
export interface Ownership {
  readonly state: 'owned' | 'declared' | 'shared'
  readonly names: readonly string[]
}

const UNOWNED: Ownership = { state: 'shared', names: [] }

/** Release 0.2.0 let a subscription store any entry, so an invalid one counts as none. */
export function ownershipOf({ entries }: Consumer): Ownership {
  const value = entries.get(OWNERS)
  try {
    const parsed = value && (JSON.parse(Buffer.from(value).toString()) as Ownership)
    return parsed?.names.every((name) => typeof name === 'string') ? parsed : UNOWNED
  } catch {
    return UNOWNED
  }
}

export class PositionOwners {
  readonly #admission: TopicAuthorizer

  constructor(admission: TopicAuthorizer) {
    this.#admission = admission
  }

  isAdmin(peer: string): boolean {
    return this.#admission.allows('admin', peer, CONTROL_PLANE)
  }

  holdsAny(peer: string, names: readonly string[]): boolean {
    return names.some((name) => this.#admission.owns(peer, name)) || this.isAdmin(peer)
  }

  /** Covers joining and listing. A node to which the name of the group or agent is bound counts as an owner. */
  mayUse(peer: string, consumer: Consumer): boolean {
    const { state, names } = ownershipOf(consumer)
    return state !== 'owned' || this.holdsAny(peer, [...names, consumer.queue || agentOf(consumer)])
  }

  mayDelete(peer: string, consumer: Consumer): boolean {
    const { state, names } = ownershipOf(consumer)
    const { owns, allows } = this.#admission
    if (state === 'shared' && names.every((name) => owns(peer, name))) return true
    if (
      state === 'declared' &&
      names.length === 0 &&
      consumer.queue !== '' &&
      allows('publish', peer, consumer.pattern)
    )
      return true
    return this.holdsAny(peer, [...(state === 'shared' ? [] : names), consumer.queue || agentOf(consumer)])
  }

  /** The ownership after the peer's agent has joined, or undefined if it stays. `consumer` is undefined if it is new. */
  joined(peer: string, agent: string, consumer: Consumer | undefined, durable: boolean): Ownership | undefined {
    const own = this.#admission.ownersOf(peer, agent)
    const { state, names } = consumer ? ownershipOf(consumer) : UNOWNED
    if (own === undefined || state === 'owned') return undefined
    if (state === 'declared' || (consumer === undefined && durable))
      return own.length > 0 ? { state: 'owned', names: own } : UNOWNED
    const isKnown = own.length === 0 || names.length >= MAX_NAMES || own.some((name) => names.includes(name))
    return isKnown ? undefined : { state, names: [...names, own[0]!] }
  }

  /** The ownership of a new position. An admin, or a node that may only publish, declares it for others. */
  declared(peer: string, agent: string, pattern: string): Ownership | undefined {
    const names = this.#admission.ownersOf(peer, agent)
    const isForOthers = names?.length === 0 || !this.#admission.allows('subscribe', peer, pattern) || this.isAdmin(peer)
    return names && { state: isForOthers ? 'declared' : 'owned', names }
  }
}

/**
 * The positions of a queue name form one group if this is equal, so that no owner takes the publications of another.
 * A reservation, and a position that awaits its owner, belong to no group.
 */
export function groupOf(consumer: Consumer): string {
  const { state, names } = ownershipOf(consumer)
  if (state === 'owned') return JSON.stringify(names)
  return (state === 'declared' && consumer.members.size === 0) || isReservation(consumer) ? consumer.key : ''
}

export function ownerEntries(ownership: Ownership | undefined): EntryChange[] {
  return ownership === undefined ? [] : [{ key: OWNERS, value: Buffer.from(JSON.stringify(ownership)) }]
}

/** The name charged for a position and its dead letters: its owner, else its agent, else the first token of its pattern. */
export function payerOf(owners: readonly string[] | undefined, agent: string, pattern: string): string {
  return owners?.[0] ?? (agent || pattern.split('.', 1)[0]!)
}
