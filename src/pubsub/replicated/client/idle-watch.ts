/** Waits for publications on behalf of all of a node's idle readers, with one call. */

import { encodeWatched } from '../../../../protocols/replicated-topics/call-codec.ts'
import { MAX_WATCHED, POLL_MS } from '../../../../protocols/replicated-topics/constants.ts'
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

export class IdleWatch {
  readonly #clock: Clock
  readonly #client: TopicClient
  readonly #readers = new Map<IdleReader, () => void>()
  #call: AbortController | undefined
  #restart: Timer | undefined

  constructor(clock: Clock, client: TopicClient) {
    this.#clock = clock
    this.#client = client
  }

  /** Resolves when the reader should fetch, or after `remove`. */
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
    while (!signal.aborted) {
      const readers = [...this.#readers.keys()]
      // Those that do not fit keep fetching by themselves.
      for (const reader of readers.splice(MAX_WATCHED)) this.remove(reader)
      const body = encodeWatched(readers.map((reader) => reader.watched()))
      const reply = await this.#client
        .insist<WatchReply>({ op: 'watch' }, { body, wait: POLL_MS, signal })
        .catch(() => {})
      if (reply === undefined || signal.aborted) return
      for (const index of reply.due) this.remove(readers[index]!)
      for (const reader of readers) if (this.#readers.has(reader)) reader.passed(reply)
    }
  }
}
