/** Queues the requests that wait for room in the send queue of a link. */

import { MeshError } from '../../../protocols/errors.ts'
import { Shares } from '../../base/core/flow/fair-share.ts'
import type { Clock } from '../../base/ports.ts'
import type { StreamLink } from '../../links/link.ts'
import { WaitQueue } from '../../routing/core/wait-queue.ts'

/** The requests that wait for one link may hold this multiple of `limits.linkQueueBytes`. */
const WAITING_FACTOR = 64

/** A request of `bytes` did not fit the send queue of `link`. Callers never see this error. */
export class LinkFullError extends MeshError {
  readonly link: StreamLink
  readonly bytes: number
  readonly sender: string

  constructor(cause: Error, link: StreamLink, bytes: number, sender: string) {
    super('ERR_QUEUE_FULL', cause.message, { cause })
    this.link = link
    this.bytes = bytes
    this.sender = sender
  }
}

interface Line {
  readonly waiters: WaitQueue
  readonly bytes: Shares
}

/** Round-robin wait queues. One request is woken per iteration, because each that finds the link full again was encoded in vain. */
export class LinkWaiters {
  readonly #clock: Clock
  readonly #maxBytes: number
  readonly #lines = new Map<StreamLink, Line>()

  constructor(clock: Clock, linkQueueBytes: number) {
    this.#clock = clock
    this.#maxBytes = WAITING_FACTOR * linkQueueBytes
  }

  isFull({ link, sender }: LinkFullError): boolean {
    return this.#lines.get(link)?.bytes.fits(this.#maxBytes, sender) === false
  }

  /** Resolves when the link has room or has closed. `bound` adds the request's deadline to the wait. */
  async wait({ link, bytes, sender }: LinkFullError, bound: (room: Promise<void>) => Promise<void>): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    const line = this.#lines.get(link) ?? { waiters: new WaitQueue(), bytes: new Shares() }
    const waiter = line.waiters.wait(0, resolve, false, sender)
    line.bytes.add(sender, bytes)
    if (!this.#lines.has(link)) void this.#wake(link, line)
    try {
      await bound(promise)
    } finally {
      waiter.leave()
      line.bytes.add(sender, -bytes)
    }
  }

  async #wake(link: StreamLink, line: Line): Promise<void> {
    this.#lines.set(link, line)
    while (line.waiters.length > 0) {
      await link.drained().catch(() => {})
      line.waiters.wake(this.#clock.monotonic())
      await new Promise<void>((resolve) => this.#clock.endOfIteration(resolve))
    }
    this.#lines.delete(link)
  }
}
