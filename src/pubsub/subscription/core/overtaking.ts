/** Detects at-most-once publications that later ones of their topic have overtaken on another path. */

import { BoundedMap, MAX_TRACKED_PEERS } from '../../../base/core/collections/bounded-map.ts'

const MAX_TOPICS = 256

/** A publication's position among its publisher's causal messages. */
export interface PublisherPosition {
  readonly epoch: number
  readonly number: number
}

/**
 * A publisher that moves a topic between links and broadcast waits for the old path, but not for a receiver that is
 * cut off. That receiver may get the rest of the old path afterwards. Only publishers that have broadcast are tracked.
 */
export class Overtaking {
  readonly #publishers = new BoundedMap<string, BoundedMap<string, PublisherPosition>>(MAX_TRACKED_PEERS)

  /** Records a delivery, or returns false if it would be out of order. */
  admit(publisher: string, topic: string, isBroadcast: boolean, position: PublisherPosition): boolean {
    let topics = this.#publishers.get(publisher)
    if (topics === undefined) {
      if (!isBroadcast) return true
      this.#publishers.set(publisher, (topics = new BoundedMap(MAX_TOPICS)))
    }
    const last = topics.get(topic)
    if (last?.epoch === position.epoch && last.number > position.number) return false
    topics.set(topic, position)
    return true
  }
}
