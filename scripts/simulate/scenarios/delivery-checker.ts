/** Tracks message deliveries per receiver for the causal-order checker. */

import type { Node } from '../../../src/node/node.ts'

/** A pair of message and receiver, encoded as one number. */
export type Delivery = number

export interface TrackedMessage {
  readonly id: number
  /** The sending incarnation and its node index. */
  readonly node: Node
  readonly by: number
  /** The receiver's index, or undefined for a broadcast. */
  readonly to: number | undefined
  /** The message's transitive causal history. */
  readonly past: Set<Delivery>
  placed: boolean
}

/** Indexes deliveries. Causal order is guaranteed, and waived, separately for each receiver. */
export class DeliveryChecker {
  readonly #nodes: number
  readonly #trackedMessages: readonly TrackedMessage[]

  constructor(nodes: number, trackedMessages: readonly TrackedMessage[]) {
    this.#nodes = nodes
    this.#trackedMessages = trackedMessages
  }

  at(id: number, receiver: number): Delivery {
    return id * this.#nodes + receiver
  }

  receiver(delivery: Delivery): number {
    return delivery % this.#nodes
  }

  of({ id, to }: TrackedMessage): Delivery[] {
    const receivers = to === undefined ? Array.from({ length: this.#nodes }, (_, i) => i) : [to]
    return receivers.map((receiver) => this.at(id, receiver))
  }

  /** Removes deliveries from or to a node, and their dependencies at the same receivers. */
  forget(past: Set<Delivery>, node: number): void {
    for (const delivery of [...past]) {
      const { by, past: before } = this.#trackedMessages[Math.floor(delivery / this.#nodes)]!
      const receiver = this.receiver(delivery)
      if (by !== node && receiver !== node) continue
      past.delete(delivery)
      for (const earlier of before) if (this.receiver(earlier) === receiver) past.delete(earlier)
    }
  }
}
