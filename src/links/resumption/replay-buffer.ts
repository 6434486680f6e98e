import { Cursor, MAX_VARINT } from '../../../protocols/envelope/bytes/varint.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { RecordType } from '../../../protocols/resumption/constants.ts'
import { encodeRecordHeader, ownRecordData, writeDataHeader } from '../../../protocols/resumption/records.ts'

/** Blocks double from the first size to the second, which holds four full batches. */
const MIN_BLOCK_BYTES = 1_024
const BLOCK_BYTES = 262_144

interface Block {
  readonly bytes: Uint8Array
  /** Reading it from `bytes` is a native call in unoptimised code. */
  readonly memory: ArrayBufferLike
  used: number
  /** The position of its first data byte. */
  start: number
}

/**
 * Retransmission buffer: holds a stream's data records until the peer acknowledges them. Positions count data bytes from
 * the start of the stream. A record's memory stays unchanged until its last byte is acknowledged.
 */
export class ReplayBuffer {
  written = 0
  acknowledged = 0
  readonly #blocks: Block[] = []
  /** Acknowledged blocks of the full size, for reuse. */
  readonly #spare: Block[] = []
  /** The lowest length of `#spare` since the last `trim`. */
  #unusedSpares = 0

  /** The unacknowledged data bytes. */
  get size(): number {
    return this.written - this.acknowledged
  }

  /** Copies the data into a record, and returns that. */
  append(data: Uint8Array): Uint8Array {
    const block = this.#blockFor(data.length + MAX_VARINT)
    const from = block.used
    const at = writeDataHeader(block.bytes, from, data.length)
    block.bytes.set(data, at)
    block.used = at + data.length
    this.written += data.length
    return new Uint8Array(block.memory, from, block.used - from)
  }

  #blockFor(needed: number): Block {
    const last = this.#blocks.at(-1)
    if (last !== undefined && last.used + needed <= last.bytes.length) return last
    const size = Math.max(needed, MIN_BLOCK_BYTES, Math.min(BLOCK_BYTES, 2 * (last?.bytes.length ?? 0)))
    const block = (size <= BLOCK_BYTES && this.#spare.pop()) || allocate(size)
    this.#unusedSpares = Math.min(this.#unusedSpares, this.#spare.length)
    block.used = 0
    block.start = this.written
    this.#blocks.push(block)
    return block
  }

  /** Throws `ERR_PROTOCOL` if the peer cannot be at this position. */
  acknowledge(position: number): void {
    if (position < this.acknowledged || position > this.written) {
      const range = `${this.acknowledged} to ${this.written}`
      throw new MeshError('ERR_PROTOCOL', `The peer acknowledged ${position} bytes, but only ${range} are possible.`)
    }
    this.acknowledged = position
    while (this.#blocks.length > 1 && this.#blocks[1]!.start <= position) {
      const block = this.#blocks.shift()!
      if (block.bytes.length === BLOCK_BYTES) this.#spare.push(block)
    }
  }

  /** A new record with the data from `position` to the end of its block, and the position after it. */
  replay(position: number): { record: Uint8Array; end: number } {
    const { bytes, used, start } = this.#blocks.findLast((block) => block.start <= position)!
    const parts: Uint8Array[] = []
    for (const cursor = new Cursor().open(bytes); cursor.position < used; ) parts.push(ownRecordData(cursor))
    const data = Buffer.concat(parts).subarray(position - start)
    const record = Buffer.concat([encodeRecordHeader(RecordType.data, data.length), data])
    return { record, end: position + data.length }
  }

  /** Frees the memory that holds no unacknowledged data, except the spare blocks in use since the last call. */
  trim(): void {
    this.#spare.splice(0, this.#unusedSpares)
    this.#unusedSpares = this.#spare.length
    if (this.size === 0) this.#blocks.length = 0
  }

  /** Frees all memory. The positions stay. */
  clear(): void {
    this.#spare.length = this.#blocks.length = 0
  }
}

function allocate(size: number): Block {
  const bytes = Buffer.allocUnsafeSlow(size)
  return { bytes, memory: bytes.buffer, used: 0, start: 0 }
}
