/** Unpacks incoming at-most-once batches and delivers their publications to local subscriptions. */

import { decodeStamp } from '../../../protocols/causality/block-decoder.ts'
import { DeliveryPath, deliveryPathOf } from '../../../protocols/causality/constants.ts'
import type { IncomingStamp } from '../../../protocols/causality/messages.ts'
import { type Head, joinedLength } from '../../../protocols/envelope/header/head.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { isSameStamp, readSplitBatch, type VisitSplit } from '../../../protocols/publish-subscribe/batch.ts'
import type { HeadTable } from '../../../protocols/publish-subscribe/head-slots.ts'
import type { PublicationSource } from '../../causality/core/order.ts'
import type { CausalDriver } from '../../causality/driver.ts'
import type { OrderedMessage } from '../../causality/ordered-message.ts'
import type { PubSubStats } from '../common/stats.ts'
import type { TopicAuthorizer } from '../common/topic-authorizer.ts'
import { Overtaking, type PublisherPosition } from './core/overtaking.ts'
import type { LocalSubscriptions, Offered } from './local-subscriptions.ts'

/** The local subscriptions with one delivery guarantee. */
export type Audience = Pick<LocalSubscriptions<Offered>, 'matching' | 'deliver' | 'deliverRun'>

/** Consecutive publications under one causal stamp. They are held and delivered together. */
class OrderedRun implements OrderedMessage {
  readonly published = true
  readonly source: PublicationSource
  readonly stamp: IncomingStamp
  /** The total size of the messages. */
  bytes = 0
  readonly #audience: Audience
  readonly #host: PublicationDispatcher
  readonly #position: PublisherPosition
  #messages: Uint8Array[] = []
  readonly #heads: (Head | undefined)[] = []
  #view = true

  constructor(source: PublicationSource, stamp: IncomingStamp, audience: Audience, host: PublicationDispatcher) {
    this.source = source
    this.stamp = stamp
    this.#audience = audience
    this.#host = host
    this.#position = { epoch: stamp.epoch, number: stamp.number }
  }

  get length(): number {
    return this.#messages.length
  }

  add(bytes: Uint8Array, head: Head | undefined): void {
    this.#messages.push(bytes)
    this.#heads.push(head)
    this.bytes += joinedLength(head, bytes)
  }

  deliver(): void {
    const { producer, topic } = this.source
    if (this.#host.isInOrder(this.source, this.#position)) {
      const delivered = this.#audience.deliverRun(producer, topic, this.#messages, this.#view, this.#heads)
      this.#host.stats.delivered += delivered
    }
  }

  /** Still delivered: the subscription may be newer than the publication, in which case nothing waited for it. */
  late(): void {
    this.deliver()
  }

  wait(): void {
    if (this.#view) this.#messages = this.#messages.map((bytes) => bytes.slice())
    this.#view = false
  }
}

/** Delivers each message immediately, or after its causal dependencies. */
export class PublicationDispatcher {
  readonly stats: PubSubStats
  readonly #order: CausalDriver | undefined
  readonly #admission: Pick<TopicAuthorizer, 'mayDeliver'>
  readonly #overtaking = new Overtaking()
  readonly #overtaken: (publisher: string) => void

  constructor(
    order: CausalDriver | undefined,
    stats: PubSubStats,
    admission: Pick<TopicAuthorizer, 'mayDeliver'>,
    overtaken: (publisher: string) => void = () => {}
  ) {
    this.#order = order
    this.stats = stats
    this.#admission = admission
    this.#overtaken = overtaken
  }

  /** Whether a run is still in its publisher's order. Reports one that is not. */
  isInOrder({ way, producer, topic }: PublicationSource, position: PublisherPosition): boolean {
    if (this.#overtaking.admit(producer, topic, way === DeliveryPath.broadcast, position)) return true
    this.#overtaken(producer)
    return false
  }

  /**
   * Returns the number of subscriptions reached. `heads` are those of the batch's link, and `timestamp` is that of its
   * broadcast packet. May throw `ERR_MALFORMED` after delivering part of the batch.
   */
  batch(
    way: DeliveryPath,
    publisher: string,
    batch: Uint8Array,
    audience: Audience,
    heads?: HeadTable,
    timestamp?: number
  ): number {
    let reached = 0
    let run: OrderedRun | undefined
    /** The number of subscriptions to the current message's topic. */
    let length = 0
    const endRun = (): void => {
      const ended = run
      run = undefined
      if (ended !== undefined) this.#order!.arrivePublication(ended.stamp, ended.source, ended, ended.bytes)
    }
    const visit: VisitSplit = (topic, bytes, stamp, head) => {
      const continues = isSameStamp(stamp)
      if (!continues) endRun()
      // Nothing is delivered in the middle of a run, so its subscriptions cannot change.
      if (run?.source.topic !== topic) length = audience.matching(topic).length
      const isAllowed = length > 0 && this.#admission.mayDeliver(publisher, topic, bytes, head)
      if (stamp.length === 0 || this.#order === undefined) {
        const delivered = isAllowed ? audience.deliver(publisher, topic, bytes, true, head) : 0
        this.stats.delivered += delivered
        reached += delivered
        return
      }
      // Messages for this node never wait for a broadcast topic that it does not subscribe to.
      if (length === 0 && way === DeliveryPath.broadcast) return
      if (!continues) run = this.#beginRun(way, publisher, topic, stamp, audience, timestamp)
      else if (run?.source.topic !== topic || way !== DeliveryPath.link)
        throw new MeshError('ERR_MALFORMED', 'A publication shares the stamp of a message that has none for it.')
      // A refused message still advances the causal order, because others may depend on it.
      if (!isAllowed) return
      reached += length
      run.add(bytes, head)
    }
    try {
      readSplitBatch(batch, visit, heads)
    } finally {
      endRun()
    }
    return reached
  }

  #beginRun(
    way: DeliveryPath,
    producer: string,
    topic: string,
    block: Uint8Array,
    audience: Audience,
    timestamp?: number
  ): OrderedRun {
    const { kind, stamp } = decodeStamp(block)
    if (deliveryPathOf(kind) !== way) {
      throw new MeshError(
        'ERR_MALFORMED',
        `A publication with destination kind ${kind} arrived on delivery path ${way}.`
      )
    }
    return new OrderedRun({ kind, way, topic, producer, timestamp }, stamp, audience, this)
  }
}
