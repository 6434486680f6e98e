import { copyFrom } from '../../../protocols/envelope/copy.ts'
import type { MeshError } from '../../../protocols/errors.ts'
import type { Template } from '../../agent/templates.ts'
import type { Receipt } from '../../agent/types.ts'
import { Outbox, type OutboxEffect } from '../../core/delivery/outbox.ts'
import type { Member } from '../../core/routing/group.ts'
import type { Outcome } from '../../core/routing/outcome.ts'
import { Draft } from '../../runtime/delivery/composer.ts'
import { Wakeup } from '../../runtime/wakeup.ts'
import { bounded } from '../calls/waiting.ts'
import { cancelled, codeOf, isFinal, poisoned, stopped, wasUnaccepted, whyGivenUp } from '../failures.ts'
import { Carrier } from './carrier.ts'
import type { Undelivered } from './dead-letters.ts'
import { type JobOwner, wasReturned } from './job-pools.ts'
import { onlyWaited } from './job-state.ts'
import { OpenSends } from './open-sends.ts'
import { afterCoolDown, goesElsewhere, type SendingParts, type SendParticulars, wishFor } from './sending.ts'
import { Shipment, type Shipper } from './shipment.ts'

/** Keeps what was given up as a dead letter; resolves when it is kept, or cannot be: with false where this life ended before. */
export type Bury = (lost: Undelivered, code: string, error: unknown) => Promise<boolean>

/** Brings messages to agents until they are acknowledged, and does nothing more: the path that most of them take. */
export class AtLeastOnce implements Shipper, JobOwner<Shipment> {
  readonly #parts: SendingParts
  readonly #carrier: Carrier
  readonly #bury: Bury
  readonly #outbox: Outbox<Shipment>
  readonly #open = new OpenSends<Shipment>()
  readonly #sink = { push: (effect: OutboxEffect<Shipment>) => this.#perform(effect) }
  readonly #wakeup: Wakeup
  #idle: PromiseWithResolvers<void> | undefined
  #stopped = false

  constructor(parts: SendingParts, random: () => number, bury: Bury) {
    this.#parts = parts
    this.#carrier = new Carrier(parts)
    this.#bury = bury
    this.#outbox = new Outbox(random)
    const { clock } = parts
    const tick = (now: number) => this.#outbox.handle({ kind: 'tick' }, now, this.#sink)
    this.#wakeup = new Wakeup(clock, () => this.#outbox.wakeAt, tick)
  }

  /** Messages that are neither acknowledged nor given up. */
  get outstanding(): number {
    return this.#outbox.size
  }

  /** Resolves once nothing is outstanding. */
  drained(): Promise<void> {
    if (this.#outbox.size === 0) return Promise.resolve()
    this.#idle ??= Promise.withResolvers()
    return this.#idle.promise
  }

  /** What waits is given up now, what is in flight when its link closes: with `ERR_STOPPED`. */
  stop(): void {
    this.#stopped = true
    this.#wakeup.stop()
    this.#outbox.handle({ kind: 'close', error: stopped() }, this.#parts.clock.monotonic(), this.#sink)
    this.#parts.pointToPoint.paused.forgetAll()
  }

  /** Resolves when the receiver's handler has returned. */
  ship(template: Template, data: unknown, particulars: SendParticulars | undefined): Promise<Receipt> {
    const { composer, clock, links } = this.#parts
    const draft = new Draft(template.attributes)
    composer.stamp(draft, template.attributes, particulars)
    // Encoded now: what the caller changes later is not sent. A local receiver gets a copy of its own.
    composer.encode(draft, data)
    if (draft.data === data) draft.data = copyFrom(draft.data, 0)
    const expires = particulars?.ttl === undefined ? Number.POSITIVE_INFINITY : links.turn.monotonic + particulars.ttl
    const shipment = new Shipment(this, template, draft, particulars?.wish, expires)
    this.#open.add(shipment)
    this.#carrier.enter(shipment)
    this.#outbox.handle({ kind: 'send', parcel: shipment }, links.turn.monotonic, this.#sink)
    return bounded(shipment.receipt, clock, particulars)
  }

  /** Withdraws an agent's unsettled messages with this id. Returns whether there were any. */
  cancel(source: string, id: string): boolean {
    const found = this.#open.find(source, id)
    for (const shipment of found) {
      shipment.cancelled = true
      this.#outbox.discard(shipment)
      this.#perform({ kind: 'given-up', parcel: shipment, code: undefined, error: cancelled(id) })
      if (shipment.peer !== '') this.#parts.pointToPoint.cancel(shipment.peer, shipment)
    }
    return found.length > 0
  }

  #perform(effect: OutboxEffect<Shipment>): void {
    const { parcel } = effect
    switch (effect.kind) {
      case 'transmit':
        this.#transmit(parcel)
        break
      case 'done':
        this.#open.delete(parcel)
        parcel.delivered(this.#parts.sent)
        break
      case 'given-up':
        this.#open.delete(parcel)
        this.#carrier.forget(parcel)
        this.#giveUp(effect)
        break
    }
    if (this.#outbox.size === 0) {
      this.#idle?.resolve()
      this.#idle = undefined
    }
    this.#wakeup.arm()
  }

  /** What was accepted becomes a letter, and its sender hears of it when that is kept. */
  #giveUp(effect: Extract<OutboxEffect<Shipment>, { kind: 'given-up' }>): void {
    const { parcel, code, error } = effect
    const why = whyGivenUp(parcel, code, error)
    const final = code ?? codeOf(error)
    if (this.#stopped || parcel.cancelled || wasUnaccepted(final)) parcel.reject(why)
    else void this.#bury(parcel, final, why).then(() => parcel.reject(why))
  }

  // ---- one attempt -------------------------------------------------------------------------------------------------

  #transmit(shipment: Shipment): void {
    const { pools } = this.#parts
    if (pools.mustWait(shipment.template, shipment.wish)) pools.add(shipment, this)
    else this.dispatch(shipment, undefined)
  }

  fail(shipment: Shipment, error: unknown): void {
    this.#failed(shipment, error, undefined, false)
  }

  dispatch(shipment: Shipment, offered: Member | undefined): void {
    if (shipment.state !== 'in-flight') return
    const { router, links, self, pointToPoint, order } = this.#parts
    const { template } = shipment
    const wish = shipment.member === undefined ? shipment.wish : { ...shipment.wish, avoid: shipment.member }
    const open = wishFor(this.#parts, template.flow, wish, shipment.refusals)
    const member = offered ?? router.choose(template.name, template.attributes.type, links.turn.monotonic, open)
    if (member === undefined) {
      this.#unresolved(shipment)
      return
    }
    const { peer } = member.target.place
    const { paused } = pointToPoint
    if (offered === undefined && paused.has(peer, template.flow)) {
      router.unanswered(member)
      paused.wait(template.flow, () => this.#transmit(shipment))
      return
    }
    const room = template.ordering === 'causal' && peer !== self ? order.room() : undefined
    if (room !== undefined) {
      router.unanswered(member)
      void room.then(() => this.#transmit(shipment))
      return
    }
    this.#carrier.bind(shipment, member)
    try {
      this.#carrier.carry(shipment, peer)
    } catch (error) {
      // Our own queue is full of what we send: that says nothing about whoever takes it.
      const full = (error as MeshError).code === 'ERR_QUEUE_FULL'
      this.settle(shipment, error, undefined, full ? 'neutral' : undefined)
    }
  }

  /**
   * Nobody of that name may be called now. That there is nobody is the answer at the first attempt; that all circuits
   * are open passes, and is a failed attempt as it would be later.
   */
  #unresolved(shipment: Shipment): void {
    const first = shipment.member === undefined && shipment.attempts === 1
    const { name, attributes } = shipment.template
    this.#parts.resolver.find(
      name,
      attributes.type,
      shipment.wish,
      () => this.#transmit(shipment),
      (error: unknown) => {
        if ((error as MeshError).code !== 'ERR_CIRCUIT_OPEN') this.#failed(shipment, error, undefined, first)
        else {
          const { delay, spared } = afterCoolDown(this.#parts, name, shipment.wish)
          this.#failed(shipment, error, delay, false, spared)
        }
      }
    )
  }

  /** `outcome`: what the end says of the member, where the error's code does not. */
  settle(shipment: Shipment, error: unknown, delay: number | undefined, outcome?: Outcome): void {
    const code = error === undefined ? undefined : codeOf(error)
    this.#carrier.settled(shipment, error)
    this.#carrier.ended(shipment, code, error, outcome)
    if (error === undefined) this.#outbox.acknowledge(shipment, this.#sink)
    else if (this.#stopped) this.#failed(shipment, stopped(), undefined, true)
    else if (wasReturned(error)) {
      this.#carrier.forget(shipment)
      this.#parts.pools.add(shipment, this)
    } else if (this.#carrier.isPoison(shipment, error)) this.#failed(shipment, poisoned(shipment), undefined, true)
    else if (goesElsewhere(this.#parts, shipment, error, shipment.wish)) this.#failed(shipment, error, 0, false, true)
    else this.#failed(shipment, error, delay, isFinal(error))
  }

  #failed(shipment: Shipment, error: unknown, delay: number | undefined, final: boolean, spared = false): void {
    this.#outbox.handle(
      { kind: 'failed', parcel: shipment, error, delay, final, spared: spared || onlyWaited(shipment, error) },
      this.#parts.clock.monotonic(),
      this.#sink
    )
    this.#wakeup.arm()
  }
}
