/** Decides when a node with `controlPlane.expect` founds a control plane, and which one it joins. */

import type { Proposal } from '../../../../protocols/consensus/messages.ts'

/**
 * The durable state. It must be on disk before it is announced, and `joined` is final.
 *
 * In the phase `seen`, the node has found one group and waits in case a second one appears. After a restart it might
 * see no group and found its own, so this phase is stored as `joined`.
 */
export type FormationRecord =
  | { readonly phase: 'idle' }
  | {
      readonly phase: 'accepted' | 'confirmed' | 'seen' | 'joined'
      readonly id: string
      readonly voters: readonly string[]
    }

/** What another node announces. */
export interface FormationPeer {
  readonly peer: string
  /** Set once it has joined a control plane. */
  readonly id?: string | undefined
  readonly expect?: number | undefined
  readonly proposal?: Proposal | undefined
}

export interface FormationView {
  /** The other live nodes that may vote. */
  readonly peers: readonly FormationPeer[]
  /** False while the node may not have heard of an existing control plane yet. */
  readonly informed: boolean
  /** The ids of the control planes that this node or a live one has seen, even if none of their nodes is visible now. */
  readonly witnessed: readonly string[]
  /** The node neither knows nor looks for any other node, so there is nothing to wait for. */
  readonly alone: boolean
  /** The current voters of a visible control plane. */
  votersOf(id: string): readonly string[]
}

export interface FormationOptions {
  readonly self: string
  readonly expect: number
  newId(): string
}

/**
 * How long the visible candidates or groups must stay the same before a node acts, so that all announcements arrive.
 */
export const SETTLE_MS = 1_000
/** A proposal that makes no progress for this long is abandoned. */
export const ACCEPT_TIMEOUT_MS = 10_000
/** Longer, because another founder may already have founded the group. */
export const CONFIRM_TIMEOUT_MS = 30_000
/** The timeout while a majority of the founders is absent, which may be running the group behind a partition. */
export const MINORITY_TIMEOUT_MS = 600_000

const IDLE: FormationRecord = { phase: 'idle' }

/**
 * Agreement on one founder list, through announcements alone.
 *
 * The candidate with the lowest peer ID proposes the lowest `expect` candidates and a random id. Every candidate accepts
 * one proposal at a time. A founder confirms it once all founders have accepted it, and the candidates that have not are
 * too few to found another group. It founds the group once a majority of the founders has confirmed. Any node that sees a
 * founded group joins it instead, and one that hears of an absent group waits for it.
 *
 * A node runs Raft only after it has joined, so abandoning a proposal never loses data. The confirmation keeps a single
 * crash from leaving a founded group behind that the other founders have abandoned.
 */
export class Formation {
  readonly #options: FormationOptions
  #record: FormationRecord
  #recordSince: number
  readonly #candidates = new Settling()
  readonly #groups = new Settling()

  constructor(options: FormationOptions, record: FormationRecord, now: number) {
    this.#options = options
    this.#record = record
    this.#recordSince = now
  }

  get record(): FormationRecord {
    return this.#record
  }

  /** The proposal to announce. */
  get proposal(): Proposal | undefined {
    const record = this.#record
    if (record.phase !== 'accepted' && record.phase !== 'confirmed') return undefined
    return { id: record.id, founders: record.voters, confirmed: record.phase === 'confirmed' }
  }

  /** Returns the record to store next, if any. Call `stored` once it is on disk, and not this method meanwhile. */
  next(view: FormationView, now: number): FormationRecord | undefined {
    const record = this.#record
    if (record.phase === 'joined') return undefined
    const own = this.proposal
    const groups = [...new Set(view.peers.flatMap(({ id }) => id ?? []))].sort()
    if (own !== undefined && groups.includes(own.id))
      return { phase: 'joined', id: own.id, voters: view.votersOf(own.id) }
    const isSettled = this.#groups.hasSettled(JSON.stringify(groups), now)
    if (groups.length > 1) return record.phase === 'idle' ? undefined : IDLE
    const [id] = groups
    if (id !== undefined && isSettled) return { phase: 'joined', id, voters: view.votersOf(id) }
    if (record.phase === 'seen' && (id === undefined || id === record.id)) return undefined
    if (id !== undefined) return { phase: 'seen', id, voters: view.votersOf(id) }
    if (own !== undefined && view.witnessed.includes(own.id))
      return { phase: 'joined', id: own.id, voters: own.founders }
    if (view.witnessed.length > 0) return own && IDLE
    return own === undefined ? this.#whileIdle(view, now) : this.#whileProposed(own, view, now)
  }

  stored(record: FormationRecord, now: number): void {
    this.#record = record
    this.#recordSince = now
  }

  #whileIdle({ peers, informed, alone }: FormationView, now: number): FormationRecord | undefined {
    const { self, expect, newId } = this.#options
    const others = peers.filter((peer) => peer.expect !== undefined)
    const candidates = [self, ...others.map(({ peer }) => peer)].sort()
    const isSettled = this.#candidates.hasSettled(`${informed} ${candidates}`, now) || alone
    if (!informed || others.some((other) => other.expect !== expect)) return undefined
    const [best] = others.flatMap(({ proposal }) => proposal ?? []).sort(byPrecedence)
    if (best !== undefined) {
      const { id, founders } = best
      const isOffered = others.some(({ peer, proposal }) => peer === founders[0] && proposal?.id === id)
      const isPossible = founders.length === expect && founders.every((peer) => candidates.includes(peer))
      return isOffered && isPossible ? { phase: 'accepted', id, voters: founders } : undefined
    }
    if (!isSettled || candidates.length < expect || candidates[0] !== self) return undefined
    return { phase: 'accepted', id: newId(), voters: candidates.slice(0, expect) }
  }

  #whileProposed(own: Proposal, { peers, informed, alone }: FormationView, now: number): FormationRecord | undefined {
    const { id, founders } = own
    const isOutranked = peers.some(({ proposal }) => proposal && proposal.id !== id && byPrecedence(proposal, own) < 0)
    if (isOutranked) return IDLE
    if (!informed) return undefined
    const held = [own]
    for (const { peer, proposal } of peers) if (proposal?.id === id && founders.includes(peer)) held.push(proposal)
    const confirmations = held.filter(({ confirmed }) => confirmed).length
    const age = now - this.#recordSince
    const absent = founders.filter(
      (founder) => founder !== this.#options.self && !peers.some(({ peer }) => peer === founder)
    )
    const hasExpired = (timeout: number): boolean =>
      age >= (absent.length > founders.length / 2 ? MINORITY_TIMEOUT_MS : timeout)
    if (own.confirmed) {
      // A sole founder may stop right after it has stored its last step, so it first gives the members time to witness the group.
      if (founders.length === 1 && !alone && age < SETTLE_MS) return undefined
      if (confirmations > founders.length / 2) return { phase: 'joined', id, voters: founders }
      return hasExpired(CONFIRM_TIMEOUT_MS) ? IDLE : undefined
    }
    const unbound = peers.filter(({ expect, proposal }) => expect !== undefined && proposal?.id !== id)
    const isAgreed = (held.length === founders.length && unbound.length < founders.length) || confirmations > 0
    if (isAgreed && founders.includes(this.#options.self)) return { phase: 'confirmed', id, voters: founders }
    const isWithdrawn = peers.some(({ peer, proposal }) => peer === founders[0] && proposal?.id !== id)
    return isWithdrawn || hasExpired(ACCEPT_TIMEOUT_MS) ? IDLE : undefined
  }
}

/** Tells whether a value has stayed the same for `SETTLE_MS`. */
class Settling {
  #value: string | undefined
  #since = 0

  hasSettled(value: string, now: number): boolean {
    if (value !== this.#value) this.#since = now
    this.#value = value
    return now - this.#since >= SETTLE_MS
  }
}

/** Of two proposals that meet, a confirmed one goes on, and otherwise the one with the lower id. */
function byPrecedence(a: Proposal, b: Proposal): number {
  return Number(b.confirmed) - Number(a.confirmed) || (a.id < b.id ? -1 : Number(a.id > b.id))
}
