/** Encodes and decodes batches of publications, in the plain and the compact form. */

import { ByteReader, ByteWriter, concat } from '../envelope/bytes/bytes.ts'
import { Head, headLength, join, MAX_HEAD_BYTES } from '../envelope/header/head.ts'
import { MeshError } from '../errors.ts'
import { HEAD_SLOTS, MAX_BATCH_EXPANSION, MAX_STAMP_BYTES, MAX_TOPIC_BYTES } from './constants.ts'
import { HeadSlots, type HeadTable } from './head-slots.ts'
import type { BatchMessage } from './messages.ts'

/** The first byte of a compact batch. In a plain one, it would be a missing topic. */
const COMPACT = 0
const NO_STAMP = new Uint8Array(0)

/** Takes the place of a stamp in a message that shares the previous message's stamp. No real stamp is this short. */
export const SAME_STAMP: Uint8Array = Uint8Array.of(0x7f)

export function isSameStamp(stamp: Uint8Array): boolean {
  return stamp.length === 1 && stamp[0] === SAME_STAMP[0]
}

/**
 * A batch being built. Consecutive messages of one topic write the topic once. A compact batch also writes the head of
 * its messages once.
 */
export class BatchWriter {
  readonly #writer: ByteWriter
  #start: ByteWriter | undefined
  /** Compact batches only. */
  readonly #slots: HeadSlots | undefined
  #topic = ''
  count = 0
  /** The total size of the heads that its messages refer to. */
  expansion = 0

  /** `capacity` is the initial size of its buffer. */
  constructor({ compact = false, capacity = 512 }: { compact?: boolean; capacity?: number } = {}) {
    this.#writer = new ByteWriter(capacity)
    this.#slots = compact ? new HeadSlots() : undefined
  }

  /** The size with every head written out, which is the size that limits count. */
  get length(): number {
    return this.#writer.length + this.expansion
  }

  /** `stamp` is a standalone causal stamp. With a `head`, `bytes` are the rest of the message. */
  add(topic: string, bytes: Uint8Array, stamp: Uint8Array = NO_STAMP, head?: Head): void {
    const writer = this.#writer
    if (topic === this.#topic) writer.number(0)
    else writer.text(topic)
    this.#topic = topic
    this.count++
    if (stamp === SAME_STAMP) writer.number(1).number(SAME_STAMP[0]!)
    else if (stamp.length === 0) writer.number(0)
    else writer.bytes(stamp)
    if (this.#slots === undefined) this.#addWhole(head, bytes)
    else if (head !== undefined) this.#addCompact(this.#slots, head, bytes)
    else {
      const found = this.#slots.headOf(bytes)
      this.#addCompact(this.#slots, found, found === undefined ? bytes : bytes.subarray(found.bytes.length))
    }
  }

  #addWhole(head: Head | undefined, rest: Uint8Array): void {
    if (head === undefined) this.#writer.bytes(rest)
    else
      this.#writer
        .number(head.bytes.length + rest.length)
        .raw(head.bytes)
        .raw(rest)
  }

  #addCompact(slots: HeadSlots, head: Head | undefined, rest: Uint8Array): void {
    const expansion = this.expansion + (head?.bytes.length ?? 0)
    const slot = head === undefined || expansion > MAX_BATCH_EXPANSION ? -1 : slots.use(head)
    this.#writer.number(slot + 1)
    if (slot < 0) {
      this.#addWhole(head, rest)
      return
    }
    this.#writer.bytes(rest)
    this.expansion = expansion
  }

  /** Returns a copy of the batch, which needs nothing else to be read. */
  finish(): Uint8Array {
    if (this.#slots === undefined || this.count === 0) return this.#writer.finish()
    return concat(this.startFor([]), this.messages())
  }

  /** Ends the batch and starts the next one in the same buffer. The result is valid until the next `add`. */
  take(): Uint8Array {
    const batch = this.#slots === undefined ? this.messages() : this.finish()
    this.clear()
    return batch
  }

  /** The bytes that precede `messages()` in a compact batch. They define the heads that `known` lacks. Valid until the next call. */
  startFor(known: Readonly<HeadTable>): Uint8Array {
    const { used, heads } = this.#slots!
    const missing = used.filter((slot) => known[slot] !== heads[slot])
    const start = (this.#start ??= new ByteWriter(512))
    start.length = 0
    start.number(COMPACT).number(this.expansion).number(missing.length)
    for (const slot of missing) start.number(slot).bytes(heads[slot]!.bytes)
    return start.view()
  }

  /** Updates `known` as the reader of this batch does. */
  sentTo(known: HeadTable): void {
    const { used, heads } = this.#slots!
    for (const slot of used) known[slot] = heads[slot]
  }

  /** A view of the encoded messages, valid until the next `add`. */
  messages(): Uint8Array {
    return this.#writer.view()
  }

  /** Starts the next batch. Heads keep their slots. */
  clear(): void {
    this.#writer.length = this.count = this.expansion = 0
    this.#topic = ''
    this.#slots?.release()
  }
}

/** Receives views of each message in a batch. `stamp` is empty for a message without causal order. */
export type Visit = (topic: string, bytes: Uint8Array, stamp: Uint8Array) => void

/** Like `Visit`. With a `head`, `bytes` are the rest of the message. */
export type VisitSplit = (topic: string, bytes: Uint8Array, stamp: Uint8Array, head: Head | undefined) => void

export function isCompact(batch: Uint8Array): boolean {
  return batch[0] === COMPACT
}

/** The bytes that a batch gains when its heads are written out. Throws `ERR_MALFORMED`. */
export function expansionOf(batch: Uint8Array): number {
  return isCompact(batch) ? new ByteReader(batch.subarray(1)).number(MAX_BATCH_EXPANSION) : 0
}

/**
 * Reads a batch of either form. `heads` are those of the link that it arrived on, and receive its definitions. Throws
 * `ERR_MALFORMED`, possibly after some visits.
 */
export function readBatch(batch: Uint8Array, visit: Visit, heads?: HeadTable): void {
  readSplitBatch(batch, (topic, bytes, stamp, head) => visit(topic, join(head, bytes), stamp), heads)
}

/** Like `readBatch`, but copies no head. */
export function readSplitBatch(batch: Uint8Array, visit: VisitSplit, heads: HeadTable = []): void {
  const { buffer, byteOffset } = batch
  // The constructor takes half the time of `subarray`.
  for (const reader = new BatchReader(batch, heads); reader.next(); )
    visit(reader.topic, new Uint8Array(buffer, byteOffset + reader.start, reader.size), reader.stamp, reader.head)
}

/** Moves through a batch without a view of each message. See `readBatch`. */
export class BatchReader {
  /** These describe the current message. It has `size` bytes at `start` in the batch, which follow its `head`. */
  topic = ''
  stamp: Uint8Array = NO_STAMP
  head: Head | undefined = undefined
  start = 0
  size = 0
  readonly #batch: Uint8Array
  readonly #reader: ByteReader
  /** Undefined for a plain batch. */
  readonly #heads: HeadTable | undefined
  /** What is left of the declared expansion. */
  #unspent: number

  constructor(batch: Uint8Array, heads: HeadTable = []) {
    this.#batch = new Uint8Array(batch.buffer, batch.byteOffset, batch.length)
    this.#reader = new ByteReader(this.#batch)
    this.#heads = isCompact(batch) ? heads : undefined
    this.#unspent = isCompact(batch) ? readStart(this.#reader, heads) : 0
  }

  /** Returns false at the end. Throws `ERR_MALFORMED`. */
  next(): boolean {
    const reader = this.#reader
    const batch = this.#batch
    if (reader.done) {
      if (this.#unspent > 0) throw malformed('a batch expands by less than it declares')
      return false
    }
    if (batch[reader.position] === 0) reader.skip(1)
    else this.topic = reader.text(MAX_TOPIC_BYTES) || this.topic
    if (this.topic === '') throw malformed('a message without a topic')
    this.stamp = readStamp(reader, batch)
    const reference = this.#heads === undefined ? 0 : reader.number(HEAD_SLOTS)
    const head = (this.head = reference === 0 ? undefined : this.#heads![reference - 1])
    if (reference !== 0) {
      if (head === undefined) throw malformed(`slot ${reference - 1} holds no head`)
      this.#unspent -= head.bytes.length
      if (this.#unspent < 0) throw malformed('a batch expands by more than it declares')
    }
    this.size = reader.number(batch.length)
    this.start = reader.skip(this.size)
    return true
  }
}

/** Stores the definitions of a compact batch, and returns its declared expansion. */
function readStart(reader: ByteReader, heads: HeadTable): number {
  reader.skip(1)
  const expansion = reader.number(MAX_BATCH_EXPANSION)
  for (let left = reader.number(HEAD_SLOTS); left > 0; left--) {
    const slot = reader.number(HEAD_SLOTS - 1)
    const bytes = reader.bytes(MAX_HEAD_BYTES, 1)
    if (headLength(bytes) !== bytes.length) throw malformed(`the definition of slot ${slot} is not a head`)
    // A head of another length cannot start with this one, because it holds its own length.
    if (heads[slot]?.starts(bytes) !== true) heads[slot] = new Head(bytes)
  }
  return expansion
}

/** Most stamps are one of two constants, which need no view. */
function readStamp(reader: ByteReader, batch: Uint8Array): Uint8Array {
  const length = reader.number(MAX_STAMP_BYTES)
  if (length === 0) return NO_STAMP
  if (length !== 1 || batch[reader.position] !== SAME_STAMP[0]) return reader.raw(length)
  reader.skip(1)
  return SAME_STAMP
}

function malformed(reason: string): MeshError {
  return new MeshError('ERR_MALFORMED', `publish-subscribe: ${reason}`)
}

/** Rewrites a batch of either form in the plain or the compact one. Throws `ERR_MALFORMED`. */
export function convertBatch(batch: Uint8Array, form: { compact: boolean }): Uint8Array {
  const writer = new BatchWriter(form)
  readSplitBatch(batch, (topic, bytes, stamp, head) => writer.add(topic, bytes, stamp, head))
  return writer.finish()
}

export function messagesOf(batch: Uint8Array): BatchMessage[] {
  const messages: BatchMessage[] = []
  readBatch(batch, (topic, bytes) => messages.push({ topic, bytes }))
  return messages
}
