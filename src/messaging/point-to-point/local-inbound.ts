/** An incoming message that was sent or redirected on this node. */

import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { RetryAdvice } from '../../../protocols/errors.ts'
import { MeshError, RemoteError, toRemoteShape } from '../../../protocols/errors.ts'
import { withAdvice } from '../../../protocols/jobs/retry-advice.ts'
import type { ProducerSequence } from '../../../protocols/point-to-point/codec.ts'
import type { Inbound, Lease } from './inbound.ts'
import type { Tracked } from './link-state.ts'
import type { PausedFlows } from './paused-flows.ts'
import { flowToPause, type PausedSenders } from './paused-senders.ts'

/** Holds a message's credit until it is settled or enters a bounded queue. */
export interface Window {
  leave(): void
}

export class LocalInbound implements Inbound, Lease {
  readonly message: WireMessage
  readonly peer: string
  readonly attempt: number
  /** An estimate, because local messages are not measured. */
  readonly bytes = 256
  readonly orphaned = false
  readonly position: ProducerSequence | undefined
  /** Reports the rejection of an at-most-once message. */
  lost: ((error: unknown) => void) | undefined
  readonly #tracked: Tracked | undefined
  readonly #paused: PausedFlows
  readonly #self: string
  #window: Window | undefined

  constructor(
    message: WireMessage,
    self: string,
    attempt: number,
    tracked: Tracked | undefined,
    paused: PausedFlows,
    position?: ProducerSequence,
    window?: Window,
    from = self
  ) {
    this.#window = window
    this.position = position
    this.message = message
    this.peer = from
    this.#self = self
    this.attempt = attempt
    this.#tracked = tracked
    this.#paused = paused
  }

  get target(): string {
    return this.message.attributes.routing?.target ?? ''
  }
  get instance(): string | undefined {
    return this.message.attributes.routing?.instance
  }
  /** The sender either keeps it until acknowledged or has spent credit on it. */
  get bounded(): boolean {
    return this.#tracked !== undefined || this.#window !== undefined
  }
  get timeout(): number | undefined {
    return this.#tracked?.timeout
  }

  get lease(): Lease | undefined {
    return this.#tracked?.progress === undefined ? undefined : this
  }
  get started(): boolean {
    return this.#tracked?.running === true
  }
  get suspect(): boolean {
    return this.#tracked?.suspect === true
  }
  get cancelled(): boolean {
    return this.#tracked?.cancelled === true
  }

  start(): Promise<unknown> | undefined {
    return this.#tracked?.progress?.(true)
  }

  stop(): void {
    void this.#tracked?.progress?.(false)
  }

  detach(): void {}
  release(): void {
    this.#window?.leave()
    this.#window = undefined
  }

  done(): void {
    this.release()
    this.#tracked?.acknowledged()
  }

  again(): void {
    this.#tracked?.recognised()
  }

  refuse(error: unknown, delay?: number, thrown = false, advice?: RetryAdvice): void {
    this.release()
    this.lost?.(error)
    // Convert thrown values to a `RemoteError`, as a link would.
    const own = !thrown && error instanceof MeshError && advice === undefined
    this.#tracked?.failed(own ? error : new RemoteError(withAdvice(toRemoteShape(error), thrown, advice)), delay)
  }

  pause(paused: PausedSenders): void {
    const peer = this.#self
    const flow = flowToPause(this.message)
    this.#paused.pause(peer, flow, paused)
    paused.add(this.#paused, flow, () => this.#paused.resume(peer, flow, paused))
  }
}
