/** The on-disk tail of a mailbox with `overflow: 'spill-to-disk'`. */

import { encodeStandalone, StandaloneDecoder } from '../../../protocols/envelope/header/standalone.ts'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { SecurityContext } from '../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { QueueLimits } from '../../base/core/flow/watermarks.ts'
import type { Draft } from '../../messaging/outgoing/message-builder.ts'
import { markVerified, toOutgoing } from '../../messaging/outgoing/to-outgoing.ts'
import type { Inbound } from '../../messaging/point-to-point/inbound.ts'
import { RestoredInbound } from '../../messaging/point-to-point/restored-inbound.ts'
import type { Spill } from '../../storage/spill/chained-spill-queue.ts'
import type { SpillHost } from '../../storage/spill/spill-queue.ts'
import { reject } from '../work-item.ts'
import type { CallerQueue } from './caller-queue.ts'

export interface MailboxSpillHost {
  /** `type` is undefined for the catch-all handler. Throws `ERR_NO_DATA_DIR`. */
  openSpill(type: string | undefined, host: SpillHost<Inbound>): Spill<Inbound>
  closeSpill(queue: Spill<Inbound>): void
  /** An at-most-once message was lost. */
  dropped(inbound: Inbound, error: unknown): void
  /** Reports the number of messages left on disk by a previous run. */
  reclaimed(messages: number): void
}

/** Maximum bytes read back from disk at a time. */
const REFILL_BYTES = 2 ** 20

/** Writes overflowing messages to disk and refills the in-memory queue from them, in order. */
export class MailboxSpill {
  readonly #queue: CallerQueue<Inbound>
  readonly #limits: QueueLimits
  readonly #host: MailboxSpillHost
  readonly #refilled: () => void
  readonly #decoder = new StandaloneDecoder()
  readonly #spill: Spill<Inbound>
  /** Messages read back that did not fit the queue. Always less than one batch. */
  readonly #ahead: Inbound[] = []
  #refilling = false
  #closed = false

  constructor(
    type: string | undefined,
    queue: CallerQueue<Inbound>,
    limits: QueueLimits,
    host: MailboxSpillHost,
    refilled: () => void
  ) {
    this.#queue = queue
    this.#limits = limits
    this.#host = host
    this.#refilled = refilled
    this.#spill = host.openSpill(type, {
      stored: (inbound) => {
        // Return the sender's credit and free the in-memory payload.
        inbound.release()
        if (inbound.timeout !== undefined) (inbound.message as WireMessage).forget()
      },
      failed: (inbound, error) => reject(host, inbound, error),
      opened: (left) => {
        if (left > 0) host.reclaimed(left)
        this.refill()
        this.#refilled()
      },
      lost: (records, error) => {
        for (const bytes of records) host.dropped(this.#read(bytes, undefined), error)
      },
      broken: () => this.#refilled()
    })
  }

  get length(): number {
    return this.#spill.length + this.#ahead.length
  }

  /** While true, new messages must also be spilled, to keep the order. */
  get active(): boolean {
    return this.#refilling || this.#ahead.length > 0 || this.#spill.active
  }

  /** Returns false if the spill is full. */
  push(inbound: Inbound): boolean {
    const peer = Buffer.from(inbound.peer)
    const message = encodeStandalone(toStoredDraft(inbound.message as WireMessage))
    const guarded = inbound.timeout !== undefined
    return this.#spill.push(Buffer.concat([Buffer.of(peer.length), peer, message]), inbound, guarded)
  }

  /** Reads the next batch once the in-memory queue is at its low watermark. */
  refill(): void {
    if (this.#refilling || this.#closed || this.#spill.length === 0) return
    if (this.#queue.length > this.#limits.lowWatermark) return
    this.#refilling = true
    void this.#refill()
  }

  async #refill(): Promise<void> {
    const { highWatermark, maxQueue } = this.#limits
    const freeSlots = Math.max(1, highWatermark - this.#queue.length)
    const bytes = Math.max(1, Math.min(REFILL_BYTES, maxQueue.bytes - this.#queue.bytes))
    const taken = await this.#spill.take(freeSlots, bytes)
    for (const { bytes, item } of taken) this.#restore(this.#read(bytes, item))
    this.#refilling = false
    this.#refilled()
  }

  #read(bytes: Uint8Array, item: Inbound | undefined): Inbound {
    const start = 1 + bytes[0]!
    const message = this.#decoder.decode(bytes.subarray(start)).detach()
    const security = message.extra?.['security'] as SecurityContext | undefined
    if (security !== undefined) markVerified(message, security)
    return new RestoredInbound(message, Buffer.from(bytes.subarray(1, start)).toString(), bytes.length, item)
  }

  #restore(inbound: Inbound): void {
    if (this.#closed) reject(this.#host, inbound, new MeshError('ERR_NO_RESPONDERS', 'the agent is closed'))
    else if (this.#ahead.length > 0 || !this.#queue.push(inbound, inbound.bytes)) this.#ahead.push(inbound)
  }

  /** Takes a message that was read back but did not fit the queue. */
  shift(): Inbound | undefined {
    return this.#ahead.shift()
  }

  /** Returns the unhandled messages for the caller to reject. */
  close(): Inbound[] {
    this.#closed = true
    this.#host.closeSpill(this.#spill)
    return [...this.#ahead.splice(0), ...this.#spill.abandon()]
  }
}

/** Stores the verified security context with the message. The node trusts its own disk. */
function toStoredDraft(message: WireMessage): Draft {
  const draft = toOutgoing(message)
  // The spread evaluates the lazy `proof` getter.
  if (message.proven !== undefined) draft.extra = { ...draft.extra, security: { ...message.security } }
  return draft
}
