/** Builds `entries` frames, for live publications and for those that are read from the log. */

import type { Head } from '../../../protocols/envelope/header/head.ts'
import { BatchWriter } from '../../../protocols/publish-subscribe/batch.ts'
import { MAX_BATCH_BYTES, MAX_BATCH_MESSAGES } from '../../../protocols/publish-subscribe/constants.ts'
import type { Cursor } from './core/cursor.ts'

/** Consecutive entries of one topic and one millisecond. `audience` has their cursors. */
export interface OpenSpan<Audience> {
  readonly audience: Audience
  readonly topic: string
  readonly first: number
  readonly time: number
  count: number
}

/** The size limit with every head written out. It is about what one read from a socket can complete. */
const MAX_EXPANDED_BYTES = 2 * MAX_BATCH_BYTES

export class EntriesWriter<Audience = readonly Cursor[]> {
  batch = new BatchWriter({ compact: true })
  spans: OpenSpan<Audience>[] = []

  /** An empty frame takes any size. */
  fits(size: number): boolean {
    const { count, length, expansion } = this.batch
    if (count === 0) return true
    return count < MAX_BATCH_MESSAGES && length + size <= MAX_EXPANDED_BYTES && length - expansion < MAX_BATCH_BYTES
  }

  /** Whether the entry would be part of the last span. */
  continues(audience: Audience, sequence: number, time: number, topic: string): boolean {
    const span = this.spans.at(-1)
    return (
      span?.audience === audience && span.first + span.count === sequence && span.time === time && span.topic === topic
    )
  }

  add(
    audience: Audience,
    sequence: number,
    time: number,
    topic: string,
    bytes: Uint8Array,
    head: Head | undefined,
    stamp?: Uint8Array
  ): void {
    if (this.continues(audience, sequence, time, topic)) this.spans.at(-1)!.count++
    else this.spans.push({ audience, topic, first: sequence, time, count: 1 })
    this.batch.add(topic, bytes, stamp, head)
  }

  /** Links copy a frame, so the buffer is reused, unless a large message has grown it. */
  clear(): void {
    if (this.batch.length > 2 * MAX_EXPANDED_BYTES) this.batch = new BatchWriter({ compact: true })
    else this.batch.clear()
    this.spans = []
  }
}
