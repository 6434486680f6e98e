/** Parses and indexes the subscriptions that peers announce. */

import { CHANNELS } from '../../../protocols/publish-subscribe/constants.ts'
import { PatternTrie } from '../../base/core/collections/pattern-trie.ts'
import { sharedSet } from '../../base/core/collections/shared-set.ts'
import { validatePattern } from '../../base/core/topic.ts'

/** The announcement of one pattern, stored under `subscription/<id>` in the membership view. */
export interface InterestEntry {
  pattern: string
  delivery: 'at-most-once' | 'at-least-once'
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
  const { pattern, count, linked, delivery } = value as Record<string, unknown>
  if (!isPattern(pattern) || typeof count !== 'number') return undefined
  if (!Number.isInteger(count) || count < 1 || count > MAX_COUNT) return undefined
  const reliable = delivery === 'at-least-once'
  return { pattern, delivery: reliable ? 'at-least-once' : 'at-most-once', count, linked: linked === true }
}

/** One member of a queue group, as its node announces it. */
export interface QueueInterest extends Pick<InterestEntry, 'pattern' | 'delivery'> {
  queue: string
  member: number
  /** When the member was created, in its node's steady time. Undefined for a member on this node. */
  created?: number
}

/** Returns undefined unless the announced value describes a member of a queue group. */
export function readQueueInterest(value: unknown): QueueInterest | undefined {
  const { pattern, queue, member, acknowledges, created } = Object(value) as Record<string, unknown>
  if (typeof queue !== 'string' || !isPattern(pattern) || !isCount(member) || !isCount(created)) return undefined
  return { pattern, queue, member, delivery: acknowledges === true ? 'at-least-once' : 'at-most-once', created }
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
  readonly #patternsPerPeer: number
  /** Incremented on every change. */
  generation = 0

  constructor(patternsPerPeer: number) {
    this.#patternsPerPeer = patternsPerPeer
  }

  get patterns(): number {
    return this.#patterns.size
  }

  /** Whether the peer has any subscription. */
  has(peer: string): boolean {
    return (this.#peers.get(peer)?.entries.size ?? 0) > 0
  }

  #peer(peer: string): PeerState {
    let state = this.#peers.get(peer)
    if (state === undefined) this.#peers.set(peer, (state = { entries: new Map(), channels: NONE }))
    return state
  }

  /** Records the peer's announcement under `key`; undefined withdraws it. Returns false if the peer is at its limit. */
  set(peer: string, key: string, entry: InterestEntry | undefined): boolean {
    const known = this.#peers.get(peer)?.entries
    const before = known?.get(key)
    if (entry === undefined && before === undefined) return true
    if (entry !== undefined && before === undefined && (known?.size ?? 0) >= this.#patternsPerPeer) return false
    this.generation++
    if (before !== undefined) this.#withdraw(peer, key, before)
    if (entry === undefined) return true
    this.#peer(peer).entries.set(key, entry)
    let pattern = this.#patterns.get(entry.pattern)
    if (pattern === undefined) this.#patterns.set(entry.pattern, (pattern = { byPeer: new Map() }))
    const entries = pattern.byPeer.get(peer)
    if (entries === undefined) pattern.byPeer.set(peer, [entry])
    else entries.push(entry)
    return true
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
