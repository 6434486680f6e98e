/** Parses and indexes the subscriptions that peers announce. */

import { CHANNELS } from '../../../protocols/publish-subscribe/constants.ts'
import { PatternTrie } from '../../base/core/collections/pattern-trie.ts'
import { sharedSet } from '../../base/core/collections/shared-set.ts'
import { validatePattern } from '../../base/core/topic.ts'

/** The announcement of the at-most-once subscriptions to one pattern, stored under `subscription/<id>` in the membership view. */
export interface InterestEntry {
  pattern: string
  /** The number of subscriptions with this pattern on the node. */
  count: number
  /** A subscription applies backpressure, so publishers must use the link even if they also broadcast. */
  linked: boolean
}

export interface PeerInterest {
  peer: string
  subscribers: number
  linked: boolean
  /** The broadcast channels that the peer has announced as joined. */
  channels: ReadonlySet<number>
}

interface PatternInterest {
  /** Each list is non-empty. A peer may announce one pattern under several keys. */
  byPeer: Map<string, InterestEntry[]>
}

interface PeerState {
  entries: Map<string, InterestEntry>
  channels: ReadonlySet<number>
}

const MAX_COUNT = 1_000_000
const NONE: ReadonlySet<number> = new Set()

export function isPattern(value: unknown): value is string {
  if (typeof value !== 'string') return false
  try {
    validatePattern(value)
    return true
  } catch {
    return false
  }
}

/** Parses an announcement. Returns undefined if it is invalid. */
export function readInterest(value: unknown): InterestEntry | undefined {
  if (typeof value !== 'object' || value === null) return undefined
  const { pattern, count, linked } = value as Record<string, unknown>
  if (!isPattern(pattern) || typeof count !== 'number') return undefined
  if (!Number.isInteger(count) || count < 1 || count > MAX_COUNT) return undefined
  return { pattern, count, linked: linked === true }
}

const CURSOR_KINDS = ['live', 'log', 'yielding', 'durable', 'replicated'] as const
const MAX_NAME_LENGTH = 1_024

/** The announcement of one at-least-once subscription, for which each publisher keeps a cursor. */
export interface CursorInterest {
  readonly pattern: string
  readonly agent: string
  /** Set if it is durable. */
  readonly name?: string | undefined
  /** `log` has the option `from`. So has `yielding`, which gets a gap rather than make a publisher wait. */
  readonly kind: (typeof CURSOR_KINDS)[number]
  /** Whether it may start before the end of a log. */
  readonly seeks: boolean
}

export function readCursorInterest(value: unknown): CursorInterest | undefined {
  const { pattern, agent, name, kind, seeks } = Object(value) as CursorInterest
  if (!isPattern(pattern) || !CURSOR_KINDS.includes(kind)) return undefined
  return isName(agent) && isName(name ?? '')
    ? { pattern, agent, name: name ?? undefined, kind, seeks: seeks === true }
    : undefined
}

/** A durable subscription that is closed, as the nodes that knew it announce it. `idle` is for how many ms. */
export interface ClosedSubscription extends CursorInterest {
  readonly peer: string
  readonly idle: number
}

export const MAX_CLOSED_SUBSCRIPTIONS = 256

/** Skips the invalid items. */
export function readClosedSubscriptions(value: unknown): ClosedSubscription[] {
  return (Array.isArray(value) ? value.slice(0, MAX_CLOSED_SUBSCRIPTIONS) : []).flatMap((item) => {
    const [peer, agent, name, pattern, isReplicated, idle] = Array.isArray(item) ? item : []
    const interest = readCursorInterest({
      agent,
      name,
      pattern,
      kind: isReplicated === true ? 'replicated' : 'durable'
    })
    return interest !== undefined && isName(peer) && isName(name) && isCount(idle) ? [{ ...interest, peer, idle }] : []
  })
}

/** Deletes the durable position of an `agent` and `name`, on one `peer` or any, or that of a `queue`. */
export interface CursorDeletion {
  readonly pattern: string
  readonly agent?: string | undefined
  readonly name?: string | undefined
  readonly queue?: string | undefined
  readonly peer?: string | undefined
}

export function readCursorDeletion(value: unknown): CursorDeletion | undefined {
  const { pattern, ...names } = Object(Object(value).deleted) as CursorDeletion
  const [agent, name, queue, peer] = [names.agent, names.name, names.queue, names.peer].map((one) =>
    isName(one) ? one : undefined
  )
  return isPattern(pattern) ? { pattern, agent, name, queue, peer } : undefined
}

function isName(value: unknown): value is string {
  return typeof value === 'string' && value.length <= MAX_NAME_LENGTH && value.isWellFormed()
}

/** One member of a queue group, as its node announces it. */
export interface QueueInterest {
  pattern: string
  delivery: 'at-most-once' | 'at-least-once'
  /** Whether its group has a durable position. */
  isDurable?: boolean
  queue: string
  member: number
  /** When the member was created, in its node's steady time. Undefined for a member on this node. */
  created?: number
}

/** Returns undefined unless the announced value describes a member of a queue group. */
export function readQueueInterest(value: unknown): QueueInterest | undefined {
  const { pattern, queue, member, acknowledges, created, durable } = Object(value) as Record<string, unknown>
  if (!isName(queue) || !isPattern(pattern) || !isCount(member) || !isCount(created)) return undefined
  return {
    pattern,
    queue,
    member,
    delivery: acknowledges === true ? 'at-least-once' : 'at-most-once',
    created,
    isDurable: durable === true
  }
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}

export function readChannels(value: unknown): ReadonlySet<number> {
  if (!Array.isArray(value) || value.length > CHANNELS) return NONE
  return sharedSet(value.filter((channel) => Number.isInteger(channel) && channel >= 0 && channel < CHANNELS))
}

/** Index from topics to subscribed peers. */
export class InterestTable {
  readonly #patterns = new PatternTrie<PatternInterest>()
  readonly #peers = new Map<string, PeerState>()
  /** Incremented on every change. */
  generation = 0

  get patterns(): number {
    return this.#patterns.size
  }

  #peer(peer: string): PeerState {
    let state = this.#peers.get(peer)
    if (state === undefined) this.#peers.set(peer, (state = { entries: new Map(), channels: NONE }))
    return state
  }

  /** Records the peer's announcement under `key`; undefined withdraws it. */
  set(peer: string, key: string, entry: InterestEntry | undefined): void {
    const before = this.#peers.get(peer)?.entries.get(key)
    if (entry === undefined && before === undefined) return
    this.generation++
    if (before !== undefined) this.#withdraw(peer, key, before)
    if (entry === undefined) return
    this.#peer(peer).entries.set(key, entry)
    let pattern = this.#patterns.get(entry.pattern)
    if (pattern === undefined) this.#patterns.set(entry.pattern, (pattern = { byPeer: new Map() }))
    const entries = pattern.byPeer.get(peer)
    if (entries === undefined) pattern.byPeer.set(peer, [entry])
    else entries.push(entry)
  }

  #withdraw(peer: string, key: string, entry: InterestEntry): void {
    this.#peers.get(peer)?.entries.delete(key)
    const pattern = this.#patterns.get(entry.pattern)
    const entries = pattern?.byPeer.get(peer)
    if (pattern === undefined || entries === undefined) return
    entries.splice(entries.indexOf(entry), 1)
    if (entries.length === 0) pattern.byPeer.delete(peer)
    if (pattern.byPeer.size === 0) this.#patterns.delete(entry.pattern)
  }

  setChannels(peer: string, channels: ReadonlySet<number>): void {
    this.generation++
    this.#peer(peer).channels = channels
  }

  /** Withdraws the peer's patterns that fail the test. */
  restrict(peer: string, isAllowed: (pattern: string) => boolean): void {
    for (const [key, { pattern }] of this.#peers.get(peer)?.entries ?? [])
      if (!isAllowed(pattern)) this.set(peer, key, undefined)
  }

  removePeer(peer: string): void {
    const state = this.#peers.get(peer)
    if (state === undefined) return
    this.generation++
    for (const [key, entry] of state.entries) this.#withdraw(peer, key, entry)
    this.#peers.delete(peer)
  }

  /** Returns one entry for each subscribed peer, sorted by peer ID. */
  match(topic: string): PeerInterest[] {
    const found = new Map<string, PeerInterest>()
    for (const { byPeer } of this.#patterns.match(topic, [])) {
      for (const [peer, entries] of byPeer) {
        let known = found.get(peer)
        if (known === undefined) {
          const channels = this.#peers.get(peer)?.channels ?? NONE
          found.set(peer, (known = { peer, subscribers: 0, linked: false, channels }))
        }
        for (const entry of entries) {
          known.subscribers += entry.count
          known.linked ||= entry.linked
        }
      }
    }
    return [...found.values()].sort((a, b) => (a.peer < b.peer ? -1 : 1))
  }
}
