import { BoundedSet } from '../../base/core/collections/bounded-map.ts'

/** Covers a restart every 4 s during the two minutes for which a relayed packet is valid. */
const MAX_REPLACED = 32

/**
 * Tracks which epoch of a publisher is accepted. An epoch is a start time, so a restart after the clock was set back
 * produces a lower one. Publications do not reveal such a restart, but membership does: the incarnation changes with
 * each restart, although it can fall if the mesh had forgotten the publisher.
 */
export class PublisherEpoch {
  #epoch = Number.NEGATIVE_INFINITY
  #highest = Number.NEGATIVE_INFINITY
  #incarnation: number | undefined
  /** The epochs that were accepted before the current one. No restart brings one of them back. */
  readonly #replaced = new BoundedSet<number>(MAX_REPLACED)

  /** Whether `epoch` belongs to an earlier run. `incarnation` is the publisher's current one, if known. */
  isStale(epoch: number, incarnation: number | undefined): boolean {
    if (epoch === this.#epoch || epoch > this.#highest) return false
    if (this.#replaced.has(epoch)) return true
    return incarnation === undefined || this.#incarnation === undefined || incarnation === this.#incarnation
  }

  /** Accepts an epoch for which `isStale` is false. */
  accept(epoch: number, incarnation: number | undefined): void {
    if (epoch !== this.#epoch) this.#replaced.add(this.#epoch)
    this.#epoch = epoch
    this.#highest = Math.max(this.#highest, epoch)
    this.#incarnation = incarnation ?? this.#incarnation
  }
}
