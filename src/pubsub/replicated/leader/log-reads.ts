/** Serves the subscriptions that read the group's log at their own pace. */

import { decodeWatched, encodePublications } from '../../../../protocols/replicated-topics/call-codec.ts'
import { FETCH_POLL_MS, MAX_ITEMS, POLL_MS } from '../../../../protocols/replicated-topics/constants.ts'
import type {
  Call,
  Cursor,
  FetchReply,
  LocateReply,
  WatchReply
} from '../../../../protocols/replicated-topics/messages.ts'
import { fitsShare } from '../../../base/core/flow/fair-share.ts'
import type { FetchCapacity } from '../../core/fetch-capacity.ts'
import { type Selector, type StoredBatch, selectorOf } from '../core/topic-log.ts'
import { consumerKey } from '../core/topic-table.ts'
import { HeldCalls } from './held-calls.ts'
import type { LogClock } from './log-clock.ts'
import { PatternWatch } from './pattern-watch.ts'
import { replayNameOf } from './positions.ts'
import type { Term } from './types.ts'

/** A reply ends with the publication that takes it past this size. */
const MAX_REPLY_BYTES = 2 ** 20
/** The tokens of the patterns in all held `watch` calls. Each takes up to about 300 bytes. */
const MAX_WATCHED_TOKENS = 400_000

/** It keeps nothing between calls, so a new leader serves a reader from its cursor alone. */
export class LogReads {
  readonly #term: Term
  readonly #logClock: LogClock
  readonly #held: HeldCalls<Selector>
  #watchedTokens = 0

  constructor(term: Term, logClock: LogClock) {
    this.#logClock = logClock
    this.#term = term
    this.#held = new HeldCalls(term.clock)
  }

  async locate({ time, sequence, owed }: Extract<Call, { op: 'locate' }>): Promise<LocateReply> {
    const { state, logTime, confirm } = this.#term
    const { log } = state.table
    // It is read with the end of the log, and lets the clock notice a step.
    const now = logTime()
    let after = log.head
    if (sequence !== undefined) after = Math.min(Math.max(log.first, sequence) - 1, after)
    else if (time !== undefined) after = owed ? log.owedAfter(this.#logClock.discount(time)) : log.before(time)
    const since = log.evictions
    await confirm()
    return { after, run: log.run, since, time: now }
  }

  async fetch(peer: string, call: Extract<Call, { op: 'fetch' }>): Promise<FetchReply> {
    const { state, confirm, checkReader, checkLeading } = this.#term
    checkReader(peer, call.pattern)
    const { pattern, agent = '', name } = call
    const replays = name && replayNameOf({ key: consumerKey({ agent, name, pattern }), queue: '' })
    const wants = selectorOf(pattern, replays, call.since)
    const limit = { messages: clamp(call.messages, MAX_ITEMS), bytes: clamp(call.bytes, MAX_REPLY_BYTES) }
    // A leader that has been replaced does not know the later runs.
    if (!state.table.log.continues(call)) await confirm()
    const reply = await this.#read(call, wants, limit)
    if (reply.gap !== undefined || reply.publications.length > 0 || reply.to < state.table.log.head) return reply
    await this.#held.hold(FETCH_POLL_MS, wants)
    checkLeading()
    checkReader(peer, call.pattern)
    return this.#read({ after: reply.to, run: reply.run }, wants, limit)
  }

  #read(cursor: Cursor, wants: Selector, limit: FetchCapacity): Promise<FetchReply> {
    const { state, reading, checkLeading } = this.#term
    return reading.run(async () => {
      checkLeading()
      const { log } = state.table
      const start = log.resume(cursor, wants)
      const { to, publications, gap } = await state.readSplit(start.after, wants, limit)
      const reply = { ...start, run: log.run, to, head: log.head, publications: encodePublications(publications) }
      if (gap === undefined) return reply
      // A reply has one gap, so the loss follows in the next.
      return start.gap ? { ...reply, to: start.after } : { ...reply, after: to, gap }
    })
  }

  /** Parsed patterns take far more memory than their call. If too many are held, the call keeps only its body. */
  watch(peer: string, body: Uint8Array): WatchReply | Promise<WatchReply> {
    const watch = this.#parse(peer, body)
    const reply = watch.scan(this.#term.state.table.log)
    if (reply.due.length > 0 || reply.after < this.#term.state.table.log.head) return reply
    return fitsShare(MAX_WATCHED_TOKENS, this.#watchedTokens, watch.tokens, watch.tokens)
      ? this.#hold(watch)
      : this.#poll(peer, body)
  }

  /** Waits until the log no longer ends at the cursor. */
  async watchEnd(after: number, run: number | undefined): Promise<WatchReply> {
    const { log } = this.#term.state.table
    if (log.head === after && log.run === run) await this.#held.hold(POLL_MS, () => true)
    this.#term.checkLeading()
    return { due: [], after: log.head, run: log.run }
  }

  #parse(peer: string, body: Uint8Array): PatternWatch {
    return new PatternWatch(decodeWatched(body), (pattern) => this.#term.admission.reads(peer, pattern))
  }

  async #hold(watch: PatternWatch): Promise<WatchReply> {
    this.#watchedTokens += watch.tokens
    await this.#held.hold(POLL_MS, (key) => watch.wants(key))
    this.#watchedTokens -= watch.tokens
    this.#term.checkLeading()
    return watch.scan(this.#term.state.table.log)
  }

  async #poll(peer: string, body: Uint8Array): Promise<WatchReply> {
    await this.#held.hold(FETCH_POLL_MS, () => false)
    this.#term.checkLeading()
    return this.#parse(peer, body).scan(this.#term.state.table.log)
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
