import type { RaftOptions } from './options.ts'
import type { Snapshot } from './types.ts'

/** The longest time between two probes, in heartbeat intervals. */
const MAX_PROBE_INTERVAL = 16

/** A range of the snapshot's bytes, without `end`. */
export interface Chunk {
  readonly offset: number
  readonly end: number
}

/**
 * Go-Back-N window over the bytes of one snapshot, without a retransmission timer.
 *
 * Chunks arrive in order, and each is answered with the contiguous bytes received. Only a reply that shows no advance
 * proves a loss. If replies stop, a probe of one byte asks for another, like TCP's window probe. It travels behind the
 * chunks, so a slow link never looks like a lossy one.
 */
export class SnapshotTransfer {
  readonly snapshot: Snapshot
  /** The acknowledged bytes. */
  received = 0
  readonly #options: RaftOptions
  #sent = 0
  /** In bytes. It starts at one chunk, also after a loss, and doubles with each round trip. */
  #window: number
  /** The ends of the unanswered chunks, in ascending order. */
  #ends: number[] = []
  /** Replies that may still come for chunks that are no longer awaited. They prove no new loss. */
  #staleReplies = 0
  /** Heartbeat intervals since the last advance or loss. */
  #silence = 0
  /** The longest silence that a reply has ended. A link that keeps its pace needs no further probes. */
  #longestWait = 1
  #probeAt = 2

  constructor(snapshot: Snapshot, options: RaftOptions) {
    this.snapshot = snapshot
    this.#options = options
    this.#window = options.chunkBytes
  }

  /** Returns the next chunk, if the window has room for it. An empty snapshot has one empty chunk. */
  next(): Chunk | undefined {
    const { chunkBytes } = this.#options
    const fits = this.#sent < this.snapshot.data.byteLength && this.#sent + chunkBytes - this.received <= this.#window
    return fits || this.#ends.length === 0 ? this.#take(chunkBytes) : undefined
  }

  /** Counts a heartbeat interval. Returns a probe if one is due. */
  probe(): Chunk | undefined {
    if (++this.#silence < this.#probeAt) return undefined
    this.#probeAt += Math.min(this.#probeAt, MAX_PROBE_INTERVAL)
    return this.#take(1)
  }

  /** Handles a reply, and returns whether it proves a loss. A lower count means that the follower has restarted. */
  acknowledge(received: number): boolean {
    const advance = received - this.received
    if (advance === 0 && this.#staleReplies-- > 0) return false
    const isLoss = advance <= 0
    const { chunkBytes, maxInflightBytes } = this.#options
    const awaited = isLoss ? [] : this.#ends.filter((end) => end > received)
    this.#staleReplies = this.#ends.length - awaited.length - 1
    this.#ends = awaited
    this.#sent = awaited.at(-1) ?? received
    this.#window = isLoss ? chunkBytes : Math.min(this.#window + advance, maxInflightBytes)
    this.received = received
    this.#longestWait = Math.max(this.#longestWait, this.#silence)
    this.#probeAt = Math.min(2 * this.#longestWait, MAX_PROBE_INTERVAL)
    this.#silence = 0
    return isLoss
  }

  /** Repeats the last byte once all are sent, because the protocol has no empty chunk. */
  #take(bytes: number): Chunk {
    const total = this.snapshot.data.byteLength
    const offset = Math.max(0, Math.min(this.#sent, total - 1))
    this.#sent = Math.min(offset + bytes, total)
    this.#ends.push(this.#sent)
    return { offset, end: this.#sent }
  }
}
