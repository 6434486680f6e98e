/** Reads totally ordered publications from a consensus group's log. */

import zlib from 'node:zlib'
import type { FollowValue } from '../../../protocols/consensus/messages.ts'
import { unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import type { MeshError } from '../../../protocols/errors.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { type First, lastOf } from '../core/state/sequences.ts'
import { type Missing, SequenceCursor } from './core/sequence-cursor.ts'
import { isPublication } from './sequences.ts'
import type { OrderingClient } from './types.ts'

/** A publication with its sequence number and log index. */
export interface Sequenced {
  readonly sequence: string
  readonly number: number
  readonly index: number
  readonly publication: OrderedPublication
}

/** Stored in the log as `[topic, bytes, publisher, token]`. Releases up to 0.5.0 added further items. */
export interface OrderedPublication {
  readonly topic: string
  /** The encoded message, as a view into the read buffer. */
  readonly bytes: Uint8Array
  /** The publisher's peer ID. */
  readonly publisher: string
  /** 0 if no acknowledgement is requested. */
  readonly token: number
}

/** Identifies a publication in a group's log, so that a reader notices when the log was replaced by an older copy. */
export interface SequenceMark {
  readonly sequence: string
  readonly index: number
  readonly checksum: number
}

export function markOf({ sequence, index, publication }: Sequenced): SequenceMark {
  return { sequence, index, checksum: zlib.crc32(publication.bytes) }
}

export interface ReaderComponents {
  /** If the log contradicts this mark, the reader calls `diverged` and `begins` again from the start. */
  readonly mark?: SequenceMark | undefined
  diverged?(): void
  readonly clock: Clock
  readonly client: OrderingClient
  /** The first index, or undefined to start at the end of the log. */
  readonly from: number | undefined
  /** Whether a caller awaits `ready`, which leaves time to ask the leader for the end of the log. */
  readonly awaited: boolean
  /** Whether the consumer has capacity. Call `pump` when it becomes true. */
  open(): boolean
  /** Reports the start index before any other callback. */
  begins(next: number): void
  deliver(sequenced: Sequenced): void
  /** `index` belongs to the entry or snapshot that revealed the gap. */
  missing(missing: Missing, index: number): void
  /** Reports that everything before `next` was delivered or reported as missing. */
  passed(next: number): void
}

/** Timeout for asking any replica for the end of its log. */
const REPLICA_TIMEOUT_MS = 2_000
/** Timeout for asking the leader. It is shorter than a subscription's wait for its groups. */
const LEADER_TIMEOUT_MS = 1_500
const RETRY_MS = 500

/** Reads at the consumer's pace until the group closes or `stop` is called. */
export class SequenceReader {
  /** Resolves once the start index is fixed or the reader stops. Never rejects. */
  readonly ready: Promise<void>
  /** Like `ready`, but also resolves if the access rules forbid this node to read the group. */
  readonly answered: Promise<void>
  readonly #components: ReaderComponents
  readonly #stopped = new AbortController()
  readonly #ready = Promise.withResolvers<void>()
  readonly #forbidden = Promise.withResolvers<void>()
  #whenWritable: PromiseWithResolvers<void> | undefined
  #startsAtFirst = false
  #pause: { timer: Timer; over: () => void } | undefined

  constructor(components: ReaderComponents) {
    this.#components = components
    this.ready = this.#ready.promise
    this.answered = Promise.race([this.ready, this.#forbidden.promise])
    void this.#run()
  }

  /** Resumes if the consumer has capacity. */
  pump(): void {
    if (this.#whenWritable === undefined || !this.#components.open()) return
    this.#whenWritable.resolve()
    this.#whenWritable = undefined
  }

  /** If the start index is still unknown, reads the whole log. The group may answer only after it has ordered more. */
  startAtFirst(): void {
    this.#startsAtFirst = true
  }

  stop(): void {
    this.#stopped.abort()
    this.#whenWritable?.resolve()
    this.#pause?.timer.cancel()
    this.#pause?.over()
    this.#ready.resolve()
  }

  get #over(): boolean {
    return this.#stopped.signal.aborted || this.#components.client.closed
  }

  async #run(): Promise<void> {
    let { mark } = this.#components
    let cursor = await this.#begin()
    if (cursor !== undefined && !this.#over) this.#components.begins(cursor.next)
    this.#ready.resolve()
    while (cursor !== undefined && !this.#over) {
      try {
        await this.#opened()
        if (mark !== undefined) cursor = await this.#verify(cursor, mark)
        mark = undefined
        if (this.#over) return
        const { client } = this.#components
        const { next, value } = await client.follow('sequences', cursor.next, { signal: this.#stopped.signal })
        await this.#take(cursor, next, value)
      } catch {
        // The replica may have failed, so retry unless the group has closed.
        await this.#backOff()
      }
    }
  }

  /** Returns the cursor to continue with. Rejects if the group cannot be read. */
  async #verify(cursor: SequenceCursor, mark: SequenceMark): Promise<SequenceCursor> {
    const { client, diverged, begins } = this.#components
    while (!this.#over) {
      const { next, value } = await client.follow('sequences', mark.index, { signal: this.#stopped.signal })
      if (next <= mark.index) continue
      if (!contradicts(value, mark)) break
      diverged?.()
      begins(1)
      return new SequenceCursor(1, true)
    }
    return cursor
  }

  /** Finds the start index, by default the end of the log as known to reachable replicas. */
  async #begin(): Promise<SequenceCursor | undefined> {
    const { client, from, awaited } = this.#components
    if (from !== undefined) return new SequenceCursor(from, from > 1)
    if (client.next !== undefined) return new SequenceCursor(client.next, true)
    const { signal } = this.#stopped
    while (!this.#over) {
      // The local replica may have just started and be behind the leader.
      const asked =
        awaited && client.isMember
          ? await client.index({ signal, timeout: LEADER_TIMEOUT_MS }).catch(() => undefined)
          : undefined
      const last = asked ?? (await this.#lastSeen(signal))
      if (last !== undefined && this.#startsAtFirst) return new SequenceCursor(1, false)
      if (last !== undefined) return new SequenceCursor(last + 1, true)
      await this.#backOff()
    }
    return undefined
  }

  /** The applied index of any replica or, failing that, the highest seen. */
  async #lastSeen(signal: AbortSignal): Promise<number | undefined> {
    const { client } = this.#components
    const read = client.read('sequences', { last: '' }, 'eventual', { signal, timeout: REPLICA_TIMEOUT_MS })
    // The end stays unknown if the group has never answered.
    return read.then(
      () => client.seen,
      (error: MeshError) => {
        if (error.code === 'ERR_FORBIDDEN') this.#forbidden.resolve()
        return client.seen || undefined
      }
    )
  }

  async #take(cursor: SequenceCursor, next: number, [snapshot, ...entries]: FollowValue): Promise<void> {
    const { passed, missing } = this.#components
    if (snapshot !== null) for (const one of cursor.skip(snapshot[0], lastOf(snapshot[1]))) missing(one, snapshot[0])
    for (const [index, , record] of entries) {
      await this.#opened()
      if (this.#over) return
      this.#deliver(cursor, index, record)
    }
    cursor.read(next)
    passed(cursor.next)
  }

  #deliver(cursor: SequenceCursor, index: number, record: Uint8Array): void {
    const [command, result] = unpack(record) as [{ next?: unknown; data?: unknown }, unknown]
    const { next: sequence, data } = command
    const { first } = (result ?? {}) as Partial<First>
    const number = first ?? result
    // A duplicate has the result `{ again }` and is skipped.
    if (typeof sequence !== 'string' || typeof number !== 'number' || !isPublication(sequence)) return
    const passed = cursor.pass(sequence, number, index, first !== undefined)
    if (passed === false) return
    if (passed.missing !== undefined) this.#components.missing(passed.missing, index)
    const publication = publicationOf(data)
    if (publication !== undefined) this.#components.deliver({ sequence, number, index, publication })
  }

  async #opened(): Promise<void> {
    while (!this.#components.open() && !this.#over) {
      this.#whenWritable ??= Promise.withResolvers()
      await this.#whenWritable.promise
    }
  }

  #backOff(): Promise<void> {
    if (this.#over) return Promise.resolve()
    const { promise, resolve: over } = Promise.withResolvers<void>()
    this.#pause = { timer: this.#components.clock.after(RETRY_MS, over), over }
    return promise
  }
}

function contradicts([snapshot, ...entries]: FollowValue, { sequence, index, checksum }: SequenceMark): boolean {
  if (snapshot !== null) return [...lastOf(snapshot[1])].some((last) => last.key === sequence && last.index < index)
  return !entries.some(([at, , record]) => {
    if (at !== index) return false
    const [{ data }] = unpack(record) as [{ data?: unknown }]
    const publication = publicationOf(data)
    return publication !== undefined && zlib.crc32(publication.bytes) === checksum
  })
}

export function dataOf({ topic, bytes, publisher, token }: OrderedPublication): unknown {
  return [topic, bytes, publisher, token]
}

/** Returns undefined for malformed data. */
export function publicationOf(data: unknown): OrderedPublication | undefined {
  if (!Array.isArray(data)) return undefined
  const [topic, bytes, publisher, token] = data as unknown[]
  const valid = typeof topic === 'string' && bytes instanceof Uint8Array && typeof publisher === 'string'
  if (!valid || !Number.isSafeInteger(token)) return undefined
  return { topic, bytes, publisher, token: token as number }
}
