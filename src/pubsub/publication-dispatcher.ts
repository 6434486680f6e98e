/** Unpacks incoming batches and delivers their publications to local subscriptions. */

import { decodeStamp } from '../../protocols/causality/block-decoder.ts'
import { DeliveryPath, deliveryPathOf, isTwofold } from '../../protocols/causality/constants.ts'
import { MeshError } from '../../protocols/errors.ts'
import { readBatch } from '../../protocols/publish-subscribe/codec.ts'
import type { CausalDriver } from '../causality/driver.ts'
import type { OrderedMessage } from '../causality/ordered-message.ts'
import type { PubSubStats } from './stats.ts'
import type { TopicAuthorizer } from './topic-authorizer.ts'

/** The local subscriptions with one delivery guarantee. */
export interface Audience {
  matching(topic: string): readonly unknown[]
  deliver(publisher: string, topic: string, bytes: Uint8Array, view: boolean): number
}

const EMPTY_AUDIENCE: Audience = { matching: () => [], deliver: () => 0 }

/** A causally ordered publication. */
class OrderedPublication implements OrderedMessage {
  readonly published = true
  readonly #audience: Audience
  readonly #stats: PubSubStats
  readonly #publisher: string
  readonly #topic: string
  #bytes: Uint8Array
  #view = true
  readonly #relieved: () => void

  constructor(
    audience: Audience,
    stats: PubSubStats,
    publisher: string,
    topic: string,
    bytes: Uint8Array,
    relieved: () => void
  ) {
    this.#relieved = relieved
    this.#audience = audience
    this.#stats = stats
    this.#publisher = publisher
    this.#topic = topic
    this.#bytes = bytes
  }

  hand(): void {
    this.#stats.delivered += this.#audience.deliver(this.#publisher, this.#topic, this.#bytes, this.#view)
    if (!this.#view) this.#relieved()
  }

  /** Still delivered: the subscription may be newer than the publication, in which case nothing waited for it. */
  late(): void {
    this.hand()
  }

  wait(): void {
    this.#bytes = this.#bytes.slice()
    this.#view = false
  }
}

/** Delivers each message immediately, or after its causal dependencies. */
export class PublicationDispatcher {
  readonly #order: CausalDriver | undefined
  readonly #stats: PubSubStats
  readonly #admission: Pick<TopicAuthorizer, 'mayDeliver'>
  /** Called when a held-back message is delivered. */
  onRelieved: () => void = () => {}

  constructor(order: CausalDriver | undefined, stats: PubSubStats, admission: Pick<TopicAuthorizer, 'mayDeliver'>) {
    this.#order = order
    this.#stats = stats
    this.#admission = admission
  }

  readonly #relieved = (): void => this.onRelieved()

  /** Whether an at-least-once message from the publisher awaits its causal dependencies. */
  holds(publisher: string): boolean {
    return this.#order?.holdsReliable(publisher) === true
  }

  /** Returns the number of subscriptions reached. May throw `ERR_MALFORMED` after delivering part of the batch. */
  batch(way: DeliveryPath, publisher: string, batch: Uint8Array, audience: Audience): number {
    let reached = 0
    readBatch(batch, (topic, bytes, stamp) => {
      const { length } = audience.matching(topic)
      // A refused message still advances the causal order, because others may depend on it.
      const heard = length > 0 && this.#admission.mayDeliver(publisher, topic, bytes)
      if (stamp.length === 0 || this.#order === undefined) {
        const delivered = heard ? audience.deliver(publisher, topic, bytes, true) : 0
        this.#stats.delivered += delivered
        reached += delivered
        return
      }
      if (heard) reached += length
      // Messages for this node never wait for a broadcast topic that it does not subscribe to.
      if (length === 0 && way === DeliveryPath.wide) return
      const publication = new OrderedPublication(
        heard ? audience : EMPTY_AUDIENCE,
        this.#stats,
        publisher,
        topic,
        bytes,
        this.#relieved
      )
      const decoded = decodeStamp(stamp)
      const { kind } = decoded
      if (deliveryPathOf(kind) !== way && !(way === DeliveryPath.assured && isTwofold(kind))) {
        throw new MeshError(
          'ERR_MALFORMED',
          `A publication with destination kind ${kind} arrived on delivery path ${way}.`
        )
      }
      const source = { kind, way, topic, producer: publisher }
      this.#order.arrivePublication(decoded.stamp, source, publication, bytes.length)
    })
    return reached
  }
}
