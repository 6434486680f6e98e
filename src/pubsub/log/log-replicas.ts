/** Limits the total memory of a node's log replicas. */

interface Replica {
  readonly bytes: number
  /** Discards all entries. */
  clear(): void
}

const MAX_REPLICA_BYTES = 32 * 2 ** 20

/**
 * Every durable subscription has a replica of every publisher that it reads, and so has every incoming reliable stream.
 * Limits on each replica are therefore not enough.
 */
export class LogReplicas {
  /** The size of each replica, least recently extended first. */
  readonly #sizes = new Map<Replica, number>()
  readonly #maxBytes: number
  #bytes = 0

  constructor(maxBytes = MAX_REPLICA_BYTES) {
    this.#maxBytes = maxBytes
  }

  extended(replica: Replica): void {
    this.forget(replica)
    this.#sizes.set(replica, replica.bytes)
    this.#bytes += replica.bytes
    for (const oldest of this.#sizes.keys()) {
      if (this.#bytes <= this.#maxBytes) return
      this.forget(oldest)
      oldest.clear()
    }
  }

  forget(replica: Replica): void {
    this.#bytes -= this.#sizes.get(replica) ?? 0
    this.#sizes.delete(replica)
  }
}
