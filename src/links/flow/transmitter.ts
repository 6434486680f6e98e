import { FrameWriter } from '../../../protocols/framing/frame-writer.ts'
import type { Credit } from '../../../protocols/framing/messages.ts'
import type { Channel } from '../../base/ports.ts'
import { BatchQueue } from './batch-queue.ts'
import { BulkPacer } from './bulk-pacer.ts'
import { SendCredit } from './credit.ts'
import type { SenderLink, SenderOwner } from './sender-port.ts'

/** Writes a link's batches to its channel as credit, backpressure and pacing allow. Urgent frames go first. */
export class Transmitter {
  /** Frames that do not wait for credit, such as acknowledgements and credit grants. */
  readonly urgent = new FrameWriter(8192)
  readonly queue = new BatchQueue()
  readonly credit = new SendCredit()
  /** Monotonic time of the last attempt to transmit. */
  activeAt: number
  /** All bytes given to the channel. */
  written = 0
  closed = false
  readonly #owner: SenderOwner
  readonly #link: SenderLink
  readonly #writer: FrameWriter
  readonly #afterwards: () => void
  readonly #pace: BulkPacer | undefined
  /** Slabs already written, which a blocked channel may still read. */
  readonly #spent: Uint8Array[] = []
  #channel: Channel | undefined
  #blocked = false
  #slow = false

  /** `afterwards` runs after each `pump`. */
  constructor(owner: SenderOwner, link: SenderLink, writer: FrameWriter, afterwards: () => void) {
    this.#owner = owner
    this.#link = link
    this.#writer = writer
    this.#afterwards = afterwards
    this.activeAt = owner.clock.monotonic()
    this.#pace = link.lane === 'bulk' ? new BulkPacer(owner.clock, () => this.pump()) : undefined
  }

  /** Whether a new batch would have to wait. */
  get stalled(): boolean {
    return this.#blocked || this.queue.next !== undefined
  }

  attach(channel: Channel): void {
    this.#channel = channel
  }

  granted(credit: Credit): void {
    this.credit.raise(credit)
    this.#slow = false
    this.pump()
  }

  /** Called when the channel has drained. */
  unblocked(): void {
    this.#blocked = false
    this.#releaseSlabs()
    this.pump()
  }

  /** `last` ignores backpressure and pacing, because the link is closing. Credit still applies. */
  pump(last = false): void {
    const channel = this.#channel
    if (channel === undefined || this.closed) return
    this.activeAt = this.#owner.clock.monotonic()
    const { queue } = this
    while (!this.closed && (last || !this.#blocked)) {
      // Checked between batches, so that an ack queued during a large frame does not wait for the next send.
      if (this.urgent.size > 0 && !queue.midway) {
        this.written += this.urgent.size
        this.#blocked = !channel.write(this.urgent.seal())
        continue
      }
      const batch = queue.next
      if (batch === undefined || (this.#pace?.pausing && !last)) break
      if (!queue.midway) {
        if (batch.frames > 0 && !this.credit.open) {
          this.#creditSpent()
          break
        }
        this.credit.spend(batch.frames, batch.counted, batch.expansion)
      }
      const slice = queue.slice()
      this.written += slice.length
      // Message hashes go with the last slice, which completes the messages.
      this.#blocked = !channel.write(slice, queue.midway ? undefined : batch.evidence)
      this.#pace?.sent(slice.length, this.#owner.controlUsedAt(this.#link.peer))
      if (!queue.holds(slice) && this.#writer.leave(slice)) this.#spent.push(new Uint8Array(slice.buffer))
    }
    if (queue.next === undefined && channel.buffered === 0) this.#writer.rewind()
    this.#afterwards()
    this.#releaseSlabs()
  }

  /** Called when the writer has finished with a slab. It is released once no queued batch uses it. */
  left(slab: Uint8Array): void {
    if (!this.queue.holds(slab)) this.#spent.push(slab)
  }

  close(): void {
    this.closed = true
    this.queue.clear()
    this.#pace?.stop()
  }

  /** Reports a slow consumer once per stall. */
  #creditSpent(): void {
    if (this.#slow) return
    this.#slow = true
    this.#link.stalled()
  }

  /** Releases slabs that the channel no longer reads. */
  #releaseSlabs(): void {
    if (this.#spent.length > 0 && !this.#blocked) this.#owner.iteration.release(this.#spent.splice(0))
  }
}
