import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { RetryAdvice } from '../../../protocols/errors.ts'
import type { ProducerSequence } from '../../../protocols/point-to-point/codec.ts'
import type { Inbound, Lease } from './inbound.ts'

/**
 * An incoming message read back from a mailbox's spill. Its outcome is passed to the original, `first`, if a sender is
 * waiting.
 */
export class RestoredInbound implements Inbound {
  readonly message: WireMessage
  readonly peer: string
  readonly bytes: number
  /** Its credit was returned when it was spilled. */
  readonly bounded = false
  readonly #first: Inbound | undefined

  constructor(message: WireMessage, peer: string, bytes: number, first: Inbound | undefined) {
    this.message = message
    this.peer = peer
    this.bytes = bytes
    this.#first = first
  }

  get target(): string {
    return this.message.attributes.routing?.target ?? ''
  }
  get instance(): string | undefined {
    return this.message.attributes.routing?.instance
  }
  get position(): ProducerSequence | undefined {
    return this.#first?.position
  }
  get attempt(): number {
    return this.#first?.attempt ?? 1
  }
  get lease(): Lease | undefined {
    return this.#first?.lease
  }
  get job(): Inbound['job'] {
    return this.#first?.job
  }
  get timeout(): number | undefined {
    return this.#first?.timeout
  }
  get orphaned(): boolean {
    return this.#first?.orphaned ?? false
  }
  get commit(): Inbound['commit'] {
    const first = this.#first
    return first?.commit === undefined ? undefined : (changes, retry) => first.commit!(changes, retry)
  }

  detach(): void {}
  release(): void {}
  pause(): void {}

  done(): void {
    this.#first?.done()
  }

  again(): void {
    this.#first?.again()
  }

  refuse(error: unknown, delay?: number, thrown = false, advice?: RetryAdvice): void {
    this.#first?.refuse(error, delay, thrown, advice)
  }
}
