import type { StreamLink } from '../../links/link.ts'

/** Allows for the urgent frames that overtake queued messages. */
const OVERTAKING_BYTES = 4_096

/** Counts the at-most-once messages of a link that may not have arrived. It keeps one record for each write. */
export class UnconfirmedCount {
  /** The first `count` messages end before the byte `position`. */
  readonly #checkpoints: { position: number; count: number }[] = []
  #written = 0
  #sent = 0
  #confirmed = 0

  /** Call before writing a message of any kind. */
  checkpoint(link: StreamLink): void {
    if (this.#sent === this.#confirmed || link.written === this.#written || link.resumable === undefined) return
    const { written, queued } = link
    this.#written = written
    this.#checkpoints.push({ position: written + (queued && queued + OVERTAKING_BYTES), count: this.#sent })
    this.#confirm(written - link.resumable.kept)
  }

  sent(): void {
    this.#sent++
  }

  /** `tracked` is the number of the closed link's unanswered messages, which are retried and do not count. */
  lostWith(link: StreamLink, tracked: number): { lost: number; uncertain: number } {
    const lost = Math.max(0, Math.min(this.#sent, link.unsent - tracked))
    return { lost, uncertain: Math.max(0, this.#unconfirmed(link) - lost) }
  }

  #unconfirmed(link: StreamLink): number {
    const { resumable, written } = link
    // A graceful close still delivers what was written.
    if (resumable === undefined || resumable.hasCarrier || link.isDelivered) return 0
    this.#confirm(written - resumable.kept)
    return this.#sent - this.#confirmed
  }

  #confirm(position: number): void {
    while ((this.#checkpoints[0]?.position ?? Number.POSITIVE_INFINITY) <= position)
      this.#confirmed = this.#checkpoints.shift()!.count
  }
}
