import { BatchWriter, encodeAsked } from '../../protocols/publish-subscribe/codec.ts'
import { FRAME, MAX_BATCH_BYTES, MAX_BATCH_MESSAGES } from '../../protocols/publish-subscribe/constants.ts'
import type { Targets } from './core/route.ts'
import type { PublisherLinks } from './publisher-links.ts'
import type { PubSubStats } from './stats.ts'

/**
 * Batches at-most-once publications for links. To preserve order, only consecutive messages to the same peers share a
 * batch.
 */
export class DirectPublisher {
  readonly #outbound: PublisherLinks
  readonly #stats: PubSubStats
  #writer = new BatchWriter()
  /** The receivers of the batch in `#writer`. Undefined while it is empty. */
  #targets: Targets | undefined

  constructor(outbound: PublisherLinks, stats: PubSubStats) {
    this.#outbound = outbound
    this.#stats = stats
  }

  /** With a `token`, the message gets its own batch, which receivers acknowledge. */
  add(
    targets: Targets,
    topic: string,
    bytes: Uint8Array,
    stamp: Uint8Array | undefined,
    token: number | undefined
  ): void {
    const apart =
      token !== undefined || this.#targets !== targets || this.#writer.length + bytes.length > MAX_BATCH_BYTES
    if (apart) this.flush()
    this.#targets = targets
    const writer = this.#writer
    writer.add(topic, bytes, stamp)
    if (token !== undefined || writer.count >= MAX_BATCH_MESSAGES || writer.length >= MAX_BATCH_BYTES) this.flush(token)
  }

  flush(token?: number): void {
    const targets = this.#targets
    if (targets === undefined) return
    this.#targets = undefined
    // Links copy the body, so the buffer is reused, unless a large message has grown it.
    const body = this.#writer.take()
    if (body.length > 2 * MAX_BATCH_BYTES) this.#writer = new BatchWriter()
    const sent =
      token === undefined
        ? this.#outbound.send(targets.peers, FRAME.messages, body)
        : this.#outbound.send(targets.peers, FRAME.asked, encodeAsked(token, body))
    this.#stats.batches.direct += sent
    this.#stats.bytes.direct += sent * body.length
  }
}
