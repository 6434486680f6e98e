/** Waits for publications on behalf of all of a node's idle readers, with few calls. */

import { encodeWatched } from '../../../../protocols/replicated-topics/call-codec.ts'
import { POLL_MS } from '../../../../protocols/replicated-topics/constants.ts'
import type { Cursor, WatchedPattern, WatchReply } from '../../../../protocols/replicated-topics/messages.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import type { TopicClient } from './topic-client.ts'

export interface IdleReader {
  watched(): WatchedPattern
  /** The log has nothing for it up to there. */
  passed(cursor: Cursor): void
}

/** Readers that become idle within this time share the next call. */
const RESTART_MS = 50
/** The readers in one call. A change of one reader repeats only the patterns of its call. */
const MAX_READERS = 1_024
/** Patterns beyond this size are not repeated while the log stands still. That costs a round trip when it moves. */
const MAX_REPEATED_BYTES = 1_024

export class IdleWatch {
  readonly #newCall: () => WatchCall
  readonly #calls: WatchCall[] = []

  constructor(clock: Clock, client: TopicClient) {
    this.#newCall = () => new WatchCall(clock, client)
  }

  /** Resolves when the reader should fetch, or after `remove`. */
  add(reader: IdleReader): Promise<void> {
    const call = this.#calls.find(({ size }) => size < MAX_READERS) ?? this.#newCall()
    if (!this.#calls.includes(call)) this.#calls.push(call)
    return call.add(reader)
  }

  remove(reader: IdleReader): void {
    for (const call of this.#calls) call.remove(reader)
  }
}

/** One repeated `watch` call. It is open while it has readers. */
class WatchCall {
  readonly #clock: Clock
  readonly #client: TopicClient
  readonly #readers = new Map<IdleReader, () => void>()
  #call: AbortController | undefined
  #restart: Timer | undefined

  constructor(clock: Clock, client: TopicClient) {
    this.#clock = clock
    this.#client = client
  }

  get size(): number {
    return this.#readers.size
  }

  add(reader: IdleReader): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#readers.set(reader, resolve)
    this.#restart ??= this.#clock.after(RESTART_MS, () => void this.#watch())
    return promise
  }

  remove(reader: IdleReader): void {
    this.#readers.get(reader)?.()
    this.#readers.delete(reader)
    if (this.#readers.size > 0) return
    this.#call?.abort()
    this.#restart?.cancel()
    this.#restart = undefined
  }

  async #watch(): Promise<void> {
    this.#restart = undefined
    this.#call?.abort()
    const { signal } = (this.#call = new AbortController())
    const watch = (options: { cursor?: Cursor; body?: Uint8Array }): Promise<WatchReply | undefined> => {
      const call = { op: 'watch', after: options.cursor?.after, run: options.cursor?.run } as const
      return this.#client.insist<WatchReply>(call, { body: options.body, wait: POLL_MS, signal }).catch(() => undefined)
    }
    while (!signal.aborted) {
      const readers = [...this.#readers.keys()]
      const watched = readers.map((reader) => reader.watched())
      const body = encodeWatched(watched)
      const reply = await watch({ body })
      if (reply === undefined || signal.aborted) return
      for (const index of reply.due) this.remove(readers[index]!)
      for (const reader of readers) if (this.#readers.has(reader)) reader.passed(reply)
      if (body.length <= MAX_REPEATED_BYTES || watched.some(({ after }) => after !== reply.after)) continue
      for (let end: Cursor | undefined = reply; end?.after === reply.after && end.run === reply.run; )
        end = await watch({ cursor: reply })
    }
  }
}
