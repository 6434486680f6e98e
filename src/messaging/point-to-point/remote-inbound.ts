/** An incoming message received over a link. Settling it returns credit and sends the acknowledgement. */

import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { RetryAdvice } from '../../../protocols/errors.ts'
import { toRemoteShape } from '../../../protocols/errors.ts'
import { withAdvice } from '../../../protocols/jobs/retry-advice.ts'
import { encodeFlow, encodeNak, encodeNumber, type ProducerSequence } from '../../../protocols/point-to-point/codec.ts'
import { Kind, MAX_FLOW_BYTES } from '../../../protocols/point-to-point/constants.ts'
import type { OrderedMessage } from '../../causality/ordered-message.ts'
import type { StreamLink } from '../../links/link.ts'
import { type Inbound, type Lease, WITHDRAWN } from './inbound.ts'
import type { LinkState } from './link-state.ts'
import { flowToPause, type PausedSenders } from './paused-senders.ts'

/** Receives a message when causal ordering releases it. */
export interface Forwarding {
  deliver(inbound: Inbound): void
  /** An at-most-once message arrived after its successors were delivered. */
  late(peer: string): void
}

export class RemoteInbound implements Inbound, OrderedMessage, Lease {
  readonly message: WireMessage
  readonly attempt: number
  readonly bytes: number
  readonly arrivalTime: number
  readonly suspect: boolean
  readonly position: ProducerSequence | undefined
  /** Set on arrival. */
  onward: Forwarding | undefined
  readonly #link: StreamLink
  /** Undefined for an unacknowledged message. */
  readonly #linkState: LinkState | undefined
  readonly #sequence: number
  started = false
  #holdsCredit = true
  #settled = false
  #reported = false

  constructor(
    link: StreamLink,
    linkState: LinkState | undefined,
    message: WireMessage,
    sequence: number,
    attempt: number,
    bytes: number,
    position?: ProducerSequence
  ) {
    this.#link = link
    this.#linkState = linkState
    this.message = message
    this.#sequence = sequence
    this.attempt = attempt
    this.bytes = bytes
    this.arrivalTime = link.progress.frameTime(bytes)
    this.position = position
    this.suspect = linkState?.suspect === sequence
  }

  get target(): string {
    return this.message.attributes.routing?.target ?? ''
  }
  get instance(): string | undefined {
    return this.message.attributes.routing?.instance
  }
  get peer(): string {
    return this.#link.peer
  }
  get timeout(): number | undefined {
    return this.#linkState === undefined ? undefined : this.message.attributes.guarantee?.timeout
  }

  get bounded(): boolean {
    return true
  }

  get published(): boolean {
    return false
  }

  get orphaned(): boolean {
    return this.#linkState !== undefined && (this.#link.closed || this.isWithdrawn)
  }

  get isWithdrawn(): boolean {
    return this.#linkState?.withdrawn?.has(this.#sequence) === true
  }

  get lease(): Lease | undefined {
    return this.#linkState === undefined ? undefined : this
  }

  get cancelled(): boolean {
    return this.#linkState!.cancelled?.has(this.#sequence) === true
  }

  /** The report is written before the handler runs, because the handler may end the process at once. */
  start(): Promise<unknown> | undefined {
    const linkState = this.#linkState!
    this.started = true
    if (this.attempt === 1 && linkState.startReports <= 0) return undefined
    linkState.startReports--
    this.#reported = true
    const link = this.#link
    link.send(Kind.started, encodeNumber(this.#sequence), false)
    linkState.acks.flush()
    link.flush()
    // QUIC writes from another thread, so only a round trip shows that the report has left.
    return link.carrier === 'quic' && this.attempt > 1 && this.position !== undefined
      ? link.echo().catch(() => {})
      : undefined
  }

  stop(): void {
    if (this.#reported) this.#link.send(Kind.stopped, encodeNumber(this.#sequence), false)
    this.#reported = false
  }

  deliver(waited: Readonly<Record<string, number>> | undefined): void {
    if (waited !== undefined) this.message.waited = waited
    if (this.isWithdrawn) this.refuse(WITHDRAWN)
    else this.onward!.deliver(this)
  }

  late(): void {
    // A tracked message is delivered even if late, because its sender waits for the outcome.
    if (this.#linkState !== undefined) this.deliver(undefined)
    else {
      this.release()
      this.onward!.late(this.peer)
    }
  }

  wait(crowded: boolean): void {
    this.detach()
    if (!crowded) this.release()
  }

  detach(): void {
    this.message.detach().park()
  }

  release(): void {
    if (!this.#holdsCredit) return
    this.#holdsCredit = false
    this.#link.consumed(this.bytes)
  }

  done(): void {
    if (this.#holdsCredit) this.release()
    if (this.#linkState === undefined || this.#settled) return
    this.#settled = true
    this.#linkState.open--
    this.#linkState.acks.add(this.#sequence)
  }

  again(): void {
    this.release()
    if (this.#linkState === undefined || this.#settled) return
    this.#settled = true
    this.#linkState.open--
    this.#linkState.repeats.add(this.#sequence)
  }

  refuse(error: unknown, delay?: number, thrown = false, advice?: RetryAdvice): void {
    this.release()
    if (this.#linkState === undefined || this.#settled) return
    this.#settled = true
    this.#linkState.open--
    if (this.#link.closed) return
    const shape = withAdvice(toRemoteShape(error), thrown, advice)
    this.#link.send(Kind.nak, encodeNak({ sequence: this.#sequence, error: shape, delay }), false)
  }

  pause(paused: PausedSenders): void {
    const link = this.#link
    const flow = flowToPause(this.message)
    const held = heldBack(link)
    if (!held.has(flow)) {
      const body = encodeFlow(flow)
      // The flow name is too long to pause, so only link credit slows the sender.
      if (body.length > MAX_FLOW_BYTES) return
      held.add(flow)
      link.send(Kind.pause, body, false)
    }
    paused.add(link, flow, () => {
      held.delete(flow)
      if (!link.closed) link.send(Kind.resume, encodeFlow(flow), false)
    })
  }
}

/** Paused flows by link, so that one `pause` frame covers all messages still in flight. */
const HELD_BACK = new WeakMap<StreamLink, Set<string>>()

function heldBack(link: StreamLink): Set<string> {
  let flows = HELD_BACK.get(link)
  if (flows === undefined) HELD_BACK.set(link, (flows = new Set()))
  return flows
}
