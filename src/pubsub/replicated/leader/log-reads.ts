/** Serves the subscriptions that read the group's log at their own pace. */

import { decodeWatched, encodePublications } from '../../../../protocols/replicated-topics/call-codec.ts'
import { FETCH_POLL_MS, MAX_ITEMS, POLL_MS } from '../../../../protocols/replicated-topics/constants.ts'
import type {
  Call,
  FetchReply,
  LocateReply,
  WatchedPattern,
  WatchReply
} from '../../../../protocols/replicated-topics/messages.ts'
import { PatternTrie } from '../../../base/core/pattern-trie.ts'
import { validatePattern } from '../../../base/core/topic.ts'
import { type Selector, type StoredBatch, selectorOf } from '../core/topic-log.ts'
import { HeldCalls } from './held-calls.ts'
import type { Term } from './types.ts'

/** A reply ends with the publication that takes it past this size. */
const MAX_REPLY_BYTES = 2 ** 20
/** The batches that one `watch` looks at. The next call continues from there. */
const MAX_SCANNED = 16_384

/** It keeps nothing between calls, so a new leader serves a reader from its cursor alone. */
export class LogReads {
  readonly #term: Term
  readonly #held: HeldCalls<Selector>

  constructor(term: Term) {
    this.#term = term
    this.#held = new HeldCalls(term.clock)
  }

  async locate({ time, sequence, owed }: Extract<Call, { op: 'locate' }>): Promise<LocateReply> {
    const { state, clock, confirm } = this.#term
    const { log } = state.table
    let after = log.head
    if (sequence !== undefined) after = Math.min(Math.max(log.first, sequence) - 1, after)
    else if (time !== undefined) after = owed && time <= log.evictedAt ? 0 : log.before(time)
    await confirm()
    return { after, run: log.run, time: Math.max(log.time, Math.floor(clock.now())) }
  }

  async fetch(peer: string, call: Extract<Call, { op: 'fetch' }>): Promise<FetchReply> {
    const { state, confirm, checkReader, checkLeading } = this.#term
    const { log } = state.table
    checkReader(peer, call.pattern)
    const wants = selectorOf(call.pattern)
    const limit = { messages: clamp(call.messages, MAX_ITEMS), bytes: clamp(call.bytes, MAX_REPLY_BYTES) }
    // A leader that has been replaced does not know the later runs.
    if (!log.continues(call)) await confirm()
    let start = log.resume(call, wants)
    let read = await state.read(start.after, wants, limit)
    if (start.gap === undefined && read.publications.length === 0 && read.to === log.head) {
      await this.#held.hold(FETCH_POLL_MS, wants)
      checkLeading()
      checkReader(peer, call.pattern)
      start = log.skipEvicted(read.to, wants)
      read = await state.read(start.after, wants, limit)
    }
    return { ...start, run: log.run, to: read.to, head: log.head, publications: encodePublications(read.publications) }
  }

  async watch(peer: string, body: Uint8Array): Promise<WatchReply> {
    const { state, admission, checkLeading } = this.#term
    const watched = decodeWatched(body)
    const patterns = new PatternTrie<number[]>()
    for (const [pattern, indexes] of Map.groupBy(watched.keys(), (index) => watched[index]!.pattern)) {
      validatePattern(pattern)
      if (admission.reads(peer, pattern)) patterns.set(pattern, indexes)
    }
    const reply = this.#scan(watched, patterns)
    if (reply.due.length > 0 || reply.after < state.table.log.head) return reply
    await this.#held.hold(POLL_MS, (key) => patterns.match(key, []).length > 0)
    checkLeading()
    return this.#scan(watched, patterns)
  }

  /** A pattern that is in doubt is due, and its `fetch` finds out what is wrong. */
  #scan(watched: readonly WatchedPattern[], patterns: PatternTrie<number[]>): WatchReply {
    const { log } = this.#term.state.table
    const due = new Set<number>()
    let after = log.head
    for (const [index, cursor] of watched.entries()) {
      const isSound = log.continues(cursor) && cursor.after >= log.first - 1
      if (isSound && patterns.get(cursor.pattern) !== undefined) after = Math.min(after, cursor.after)
      else due.add(index)
    }
    for (const { first, count, spans } of log.batchesAfter(after).take(MAX_SCANNED)) {
      after = first + count - 1
      for (const { key, last } of spans)
        for (const index of patterns.match(key, []).flat()) if (first + last > watched[index]!.after) due.add(index)
    }
    return { due: [...due], after, run: log.run }
  }

  stored(batches: readonly StoredBatch[]): void {
    const keys = [...new Set(batches.flatMap(({ spans }) => spans.map(({ key }) => key)))]
    this.#held.wake((wants) => keys.some((key) => wants(key)))
  }

  stop(): void {
    this.#held.stop()
  }
}

function clamp(value: number, max: number): number {
  return Math.max(1, Math.min(value, max))
}
