import { MeshError } from '../../../protocols/errors.ts'
import { callerOf } from '../../../protocols/point-to-point/messages.ts'
import { fitsShare } from '../../base/core/flow/fair-share.ts'

/** One sender's part of the window. */
interface SenderWindow {
  readonly caller: string
  size: number
  /** Gives back the room of one message. */
  leave(): void
  /** Resolves once the window is writable, or holds no message of this sender. */
  drained(): Promise<void>
}

/**
 * Flow control for at-most-once messages between local agents. It counts messages that are neither handled nor in a
 * mailbox. Senders that await are slowed from a quarter of the limit, and others get an error at the limit. A sender
 * with few messages in the window may use its reserve.
 */
export class LocalWindow {
  readonly #limit: number
  readonly #highWater: number
  /** The senders with messages in the window, and the latest sender. */
  readonly #senders = new Map<string, SenderWindow>()
  readonly #waiting = new Map<SenderWindow, PromiseWithResolvers<void>>()
  #latest: SenderWindow | undefined
  #size = 0

  constructor(limit: number) {
    this.#limit = limit
    this.#highWater = Math.max(1, limit >> 2)
  }

  /** False if senders should wait. */
  get writable(): boolean {
    return this.#size < this.#highWater
  }

  /** Counts a message. Throws `ERR_QUEUE_FULL`. */
  enter(source: string): SenderWindow {
    const sender = this.#latest?.caller === source ? this.#latest : this.#switchTo(callerOf(source))
    if (!fitsShare(this.#limit, this.#size, sender.size)) {
      throw new MeshError(
        'ERR_QUEUE_FULL',
        `${this.#size} messages between local agents are already queued. Await send() to apply backpressure.`
      )
    }
    this.#size++
    sender.size++
    return sender
  }

  #switchTo(caller: string): SenderWindow {
    if (this.#latest?.size === 0) this.#senders.delete(this.#latest.caller)
    const sender: SenderWindow = this.#senders.get(caller) ?? {
      caller,
      size: 0,
      leave: () => this.#leave(sender),
      drained: () => this.#drained(sender)
    }
    this.#senders.set(caller, sender)
    return (this.#latest = sender)
  }

  #leave(sender: SenderWindow): void {
    this.#size--
    if (--sender.size === 0 && sender !== this.#latest) this.#senders.delete(sender.caller)
    if (this.#waiting.size === 0) return
    if (this.writable) for (const waiting of this.#waiting.keys()) this.#wake(waiting)
    else if (sender.size === 0) this.#wake(sender)
  }

  #wake(sender: SenderWindow): void {
    this.#waiting.get(sender)?.resolve()
    this.#waiting.delete(sender)
  }

  #drained(sender: SenderWindow): Promise<void> {
    if (this.writable || sender.size === 0) return Promise.resolve()
    if (!this.#waiting.has(sender)) this.#waiting.set(sender, Promise.withResolvers())
    return this.#waiting.get(sender)!.promise
  }
}
