import type { WireMessage } from '../../protocols/envelope/wire-message.ts'
import type { ProducerSequence } from '../../protocols/point-to-point/codec.ts'
import type { Inbound, Lease } from './inbound.ts'

/**
 * A message that was on disk meanwhile: what it says was read from there, how it ends is told to whoever still waits for
 * that. `first` is undefined where nobody does.
 */
export class RestoredInbound implements Inbound {
  readonly message: WireMessage
  readonly peer: string
  readonly bytes: number
  /** It fills nobody's window any more. */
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
  get place(): ProducerSequence | undefined {
    return this.#first?.place
  }
  get attempt(): number {
    return this.#first?.attempt ?? 1
  }
  get lease(): Lease | undefined {
    return this.#first?.lease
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

  refuse(error: unknown, delay?: number, thrown = false): void {
    this.#first?.refuse(error, delay, thrown)
  }
}
