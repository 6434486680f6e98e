import { joinedLength, type SplitMessage } from '../../../protocols/envelope/head.ts'
import { BATCH_BYTES } from '../../../protocols/framing/constants.ts'
import { BatchWriter, SAME_STAMP } from '../../../protocols/publish-subscribe/batch.ts'
import { encodeAsked } from '../../../protocols/publish-subscribe/codec.ts'
import {
  FRAME,
  MAX_BATCH_BYTES,
  MAX_BATCH_MESSAGES,
  RUNS_FEATURE
} from '../../../protocols/publish-subscribe/constants.ts'
import type { PublisherLinks } from '../common/publisher-links.ts'
import type { PubSubStats } from '../common/stats.ts'
import type { Targets } from '../core/route.ts'

/** As much as one read from a socket can complete in plain batches, so a subscription's queue gets no larger bursts. */
const MAX_COMPACT_BATCH_BYTES = 2 * MAX_BATCH_BYTES
/** Two batches of this size fill one write to the socket. */
const HALF_WRITE_BYTES = (BATCH_BYTES >> 1) - 64

/** The last messages of the open batch, which share one causal stamp. */
interface Run {
  readonly topic: string
  /** The version of the causal history after its first message. */
  readonly version: number
  /** Whether all receivers read runs. Looked up at the second message. */
  readable: boolean | undefined
}

/**
 * Batches at-most-once publications for links. To preserve order, only consecutive messages to the same peers share a
 * batch.
 */
export class DirectPublisher {
  readonly #outbound: PublisherLinks
  readonly #stats: PubSubStats
  readonly #compact = new BatchWriter({ compact: true })
  #plain = new BatchWriter()
  /** The one of the two that holds the open batch. */
  #writer = this.#plain
  /** The limit of the open batch, with its heads written out. */
  #maxBytes = MAX_BATCH_BYTES
  #maxWireBytes = MAX_BATCH_BYTES
  /** The receivers of the batch in `#writer`. Undefined while it is empty. */
  #targets: Targets | undefined
  #run: Run | undefined
  /** Whether the links of the open batch were writable after the previous batch had left. */
  #admitted = false

  constructor(outbound: PublisherLinks, stats: PubSubStats) {
    this.#outbound = outbound
    this.#stats = stats
  }

  /** Whether the targets' links have capacity. They are asked once per batch, because only a flush uses it up. */
  canTake(targets: Targets): boolean {
    if (targets !== this.#targets) return this.#outbound.ready(targets.peers)
    return (this.#admitted ||= this.#outbound.ready(targets.peers))
  }

  /** With a `token`, the message gets its own batch, which receivers acknowledge. */
  add(
    targets: Targets,
    topic: string,
    message: SplitMessage,
    stamp: Uint8Array | undefined,
    token: number | undefined
  ): void {
    const apart = token !== undefined || this.#targets !== targets || !this.#fits(message)
    if (apart) this.#begin(targets, message)
    this.#targets = targets
    this.#run = undefined
    const writer = this.#writer
    writer.add(topic, message.rest, stamp, message.head)
    if (token !== undefined || writer.count >= MAX_BATCH_MESSAGES || writer.length >= this.#maxBytes) this.flush(token)
  }

  #begin({ peers }: Targets, { head, rest }: SplitMessage): void {
    this.flush()
    const compact = joinedLength(head, rest) < MAX_BATCH_BYTES ? this.#outbound.readingCompact(peers) : 0
    this.#writer = compact > 0 ? this.#compact : this.#plain
    this.#maxBytes = compact === peers.length ? MAX_COMPACT_BATCH_BYTES : MAX_BATCH_BYTES
    const isSmall = compact > 0 && rest.length < HALF_WRITE_BYTES / 32
    this.#maxWireBytes = isSmall ? HALF_WRITE_BYTES : MAX_BATCH_BYTES
  }

  /** Lets later publications share the stamp of the one just added, unless its batch has left. */
  beginRun(topic: string, version: number): void {
    if (this.#targets !== undefined) this.#run = { topic, version, readable: undefined }
  }

  /**
   * Adds a publication under the previous one's stamp, if nothing has happened in between and it fits the batch. A run
   * travels in one frame and is delivered in one step, so causal order can treat it as a single message.
   */
  extendRun(targets: Targets, topic: string, message: SplitMessage, version: number): boolean {
    const run = this.#run
    if (run?.version !== version || run.topic !== topic || targets !== this.#targets) return false
    if (!this.#fits(message)) return false
    run.readable ??= this.#outbound.support(targets.peers, RUNS_FEATURE)
    if (run.readable) this.#writer.add(topic, message.rest, SAME_STAMP, message.head)
    return run.readable
  }

  #fits({ head, rest }: SplitMessage): boolean {
    const { count, length, expansion } = this.#writer
    const size = length + joinedLength(head, rest)
    return count < MAX_BATCH_MESSAGES && size <= this.#maxBytes && size - expansion <= this.#maxWireBytes
  }

  flush(token?: number): void {
    const targets = this.#targets
    if (targets === undefined) return
    this.#targets = this.#run = undefined
    this.#admitted = false
    const kind = token === undefined ? FRAME.messages : FRAME.asked
    const framed = (batch: Uint8Array): Uint8Array => (token === undefined ? batch : encodeAsked(token, batch))
    if (this.#writer === this.#compact) {
      const { peers, bytes } = this.#outbound.sendCompact(targets.peers, kind, this.#compact, framed)
      this.#compact.clear()
      this.#count(peers, bytes)
      return
    }
    // Links copy the body, so the buffer is reused, unless a large message has grown it.
    const body = this.#plain.take()
    if (body.length > 2 * MAX_BATCH_BYTES) this.#writer = this.#plain = new BatchWriter()
    const peers = this.#outbound.send(targets.peers, kind, framed(body))
    this.#count(peers, peers * body.length)
  }

  #count(batches: number, bytes: number): void {
    this.#stats.batches.direct += batches
    this.#stats.bytes.direct += bytes
  }
}
