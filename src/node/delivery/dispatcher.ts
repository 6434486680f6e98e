import { type ErrorCode, MeshError, wasThrown } from '../../../protocols/errors.ts'
import { destinationOf, type Template } from '../../agent/templates.ts'
import type { Receipt } from '../../agent/types.ts'
import { Dispatch } from '../../core/delivery/dispatch.ts'
import { Outbox, type OutboxEffect } from '../../core/delivery/outbox.ts'
import type { Outcome } from '../../core/routing/outcome.ts'
import { Wakeup } from '../../runtime/wakeup.ts'
import {
  cancelled,
  codeOf,
  isAway,
  isFinal,
  isVoided,
  poisoned,
  stopped,
  wasUnaccepted,
  whyGivenUp
} from '../failures.ts'
import type { Bury } from './at-least-once.ts'
import { Attempts, type AttemptsOwner, type AttemptsParts } from './attempts.ts'
import { Collisions, collision } from './collisions.ts'
import type { Consignment, Consignor } from './consignment.ts'
import { wasReturned } from './job-pools.ts'
import { onlyWaited } from './job-state.ts'
import type { NamedSends } from './named-sends.ts'
import { OpenSends } from './open-sends.ts'
import { Packer } from './packer.ts'
import { Removals } from './removals.ts'
import { goesElsewhere, type SendParticulars } from './sending.ts'

export interface DispatcherParts extends AttemptsParts {
  random: () => number
  limits: { outboxMessages: number; durableTtl: number }
  bury: Bury
  /** Sends that their callers named. */
  names: Pick<NamedSends, 'begin' | 'left' | 'done'>
}

/** Under way at once. Guesses: four times what keeps a link and a disk busy, and what a small machine can spare. */
const WINDOW = { messages: 1_024, bytes: 64 * 2 ** 20 }

/**
 * Brings messages to agents that are more than plainly acknowledged: the driver of `Dispatch`, which says who goes next,
 * and of `Outbox`, which says when again. What is durable is on disk before its sender is told; what is numbered
 * leaves under a number that is reserved on disk, and keeps it.
 */
export class Dispatcher implements Consignor, AttemptsOwner {
  readonly packer: Packer
  readonly #parts: DispatcherParts
  readonly #attempts: Attempts
  readonly #collisions: Collisions
  readonly #outbox: Outbox<Consignment>
  readonly #dispatch: Dispatch<Consignment>
  readonly #all = new OpenSends<Consignment>()
  readonly #removals: Removals
  readonly #sink = { push: (effect: OutboxEffect<Consignment>) => this.#perform(effect) }
  readonly #wakeup: Wakeup
  #idle: PromiseWithResolvers<void> | undefined
  /** Outstanding, and those of them that end with this process. */
  #size = 0
  #volatile = 0
  #pumping = false
  #stopped = false

  constructor(parts: DispatcherParts) {
    this.#parts = parts
    this.packer = new Packer(parts, this)
    this.#attempts = new Attempts(parts, this)
    this.#collisions = new Collisions(parts)
    this.#outbox = new Outbox(parts.random)
    this.#dispatch = new Dispatch(WINDOW, parts.random)
    this.#removals = new Removals(parts.store, parts.clock)
    const next = () => Math.min(this.#outbox.wakeAt, this.#dispatch.wakeAt)
    this.#wakeup = new Wakeup(parts.clock, next, (now) => this.#tick(now))
  }

  get outstanding(): number {
    return this.#size
  }

  /** Resolves once nothing is outstanding but what waits on disk for somebody who is not there. */
  drained(): Promise<void> {
    if (this.#resting) return Promise.resolve()
    this.#idle ??= Promise.withResolvers()
    return this.#idle.promise
  }

  get #resting(): boolean {
    return this.#volatile === 0 && this.#dispatch.admitted === 0
  }

  /** What is under way ends with its link, all else now: with `ERR_STOPPED`. What is stored goes on in the next life. */
  stop(): void {
    this.#stopped = true
    this.#wakeup.stop()
    this.#removals.stop()
    // One error for all: there may be a million.
    const error = stopped()
    for (const consignment of this.#all.values()) {
      if (consignment.state !== 'in-flight') this.#abandon(consignment, error)
    }
  }

  /** An agent of that name is there now: whoever waits for it looks again. */
  wake(agent: string): void {
    this.#dispatch.wake(agent)
    this.#pump()
  }

  /** Withdraws an agent's unsettled messages with this id. Resolves when their records are deleted. */
  async cancel(source: string, id: string): Promise<boolean> {
    const { numbers, shelf, store, pointToPoint } = this.#parts
    const found = this.#all.find(source, id)
    const removals = found.flatMap((consignment) => shelf.removal(consignment))
    for (const consignment of found) {
      consignment.cancelled = true
      if (consignment.peer !== '') pointToPoint.cancel(consignment.peer, consignment)
      this.#abandon(consignment, cancelled(id))
      numbers.release(consignment)
    }
    if (removals.length > 0) await store().write(removals)
    return found.length > 0
  }

  // ---- taking ------------------------------------------------------------------------------------------------------

  /** Throws `ERR_NO_DATA_DIR`, `ERR_QUEUE_FULL`. */
  compose(template: Template, data: unknown, particulars: SendParticulars | undefined): Consignment {
    const { store, limits } = this.#parts
    if (this.#stopped) throw stopped()
    if (template.durable && !store().durable) {
      throw new MeshError('ERR_NO_DATA_DIR', 'a durable message needs a node with a dataDir')
    }
    if (this.#size >= limits.outboxMessages) {
      throw new MeshError('ERR_QUEUE_FULL', `${this.#size} messages are outstanding (limits.outboxMessages)`)
    }
    return this.packer.compose(template, data, particulars)
  }

  /** Takes it: from here on it is delivered, or a dead letter. */
  ship(consignment: Consignment): Promise<Receipt> {
    const { receipt } = consignment
    if (this.#stopped) {
      consignment.reject(stopped())
      return receipt
    }
    if (consignment.template.durable) consignment.record = this.#parts.shelf.key()
    this.#take(consignment)
    this.#pump()
    if (consignment.record !== '' && !consignment.writing) this.#attempts.write(consignment)
    return receipt
  }

  /** Takes what is on disk already. It is read again when its turn comes. */
  resume(consignments: Iterable<Consignment>): void {
    for (const consignment of consignments) {
      consignment.draft = undefined
      consignment.stored = consignment.writing = true
      this.#take(consignment)
    }
    this.#pump()
  }

  #take(consignment: Consignment): void {
    this.#size++
    if (!consignment.template.durable) this.#volatile++
    this.#all.add(consignment)
    this.#parts.names.begin(consignment)
    this.#outbox.keep(consignment)
    this.#dispatch.add(consignment)
    this.#wakeup.arm()
  }

  // ---- effects -----------------------------------------------------------------------------------------------------

  /** Begins what may go now. */
  #pump(): void {
    if (this.#pumping || this.#stopped) return
    this.#pumping = true
    try {
      for (let next = this.#dispatch.next(); next !== undefined; next = this.#dispatch.next()) {
        this.#outbox.begin(next, this.#sink)
      }
    } finally {
      this.#pumping = false
    }
    if (this.#resting) {
      this.#idle?.resolve()
      this.#idle = undefined
    }
    this.#wakeup.arm()
  }

  #perform(effect: OutboxEffect<Consignment>): void {
    const { parcel } = effect
    switch (effect.kind) {
      case 'transmit':
        if (this.#stopped) this.#abandon(parcel, stopped())
        else if (parcel.crashes >= this.#parts.maxCrashes) this.failed(parcel, poisoned(parcel), undefined, true)
        else this.#attempts.begin(parcel)
        break
      case 'done':
        this.#done(parcel)
        break
      case 'given-up':
        this.#giveUp(parcel, effect.code, effect.error)
        break
    }
  }

  #done(consignment: Consignment): void {
    const { store, names } = this.#parts
    this.#parts.numbers.verify(consignment)
    this.#parts.numbers.release(consignment)
    const named = consignment.name === undefined ? undefined : names.done(consignment)
    // A name alone nobody would bring back.
    if (consignment.record !== '') this.#removals.add(consignment.record, named)
    else if (named !== undefined && named.length > 0) void store().write(named).catch(ignored)
    this.#leave(consignment)
    consignment.ended(!consignment.template.acknowledged ? 'sent' : consignment.again ? 'duplicate' : 'delivered')
  }

  /** What was accepted becomes a letter, and its sender hears of it when that is kept. */
  #giveUp(consignment: Consignment, code: ErrorCode | undefined, error: unknown): void {
    const why = whyGivenUp(consignment, code, error)
    this.#leave(consignment)
    const final = code ?? codeOf(error)
    if (!consignment.template.durable && !consignment.resent && wasUnaccepted(final)) {
      this.#parts.numbers.release(consignment)
      consignment.reject(why)
      return
    }
    const { names } = this.#parts
    // Its name is its own until it is a letter: whoever sends the same meanwhile hears of its end.
    names.begin(consignment)
    void this.#parts.bury(consignment, final, why).then((over) => {
      names.left(consignment)
      if (over && consignment.storedClaim !== consignment.claim) this.#parts.numbers.forgetFormer(consignment)
      consignment.reject(over ? why : stopped())
    })
  }

  /** It was never accepted, or another life goes on with it. */
  #abandon(consignment: Consignment, error: unknown): void {
    this.#outbox.discard(consignment)
    this.#leave(consignment)
    consignment.reject(error)
  }

  #leave(consignment: Consignment): void {
    this.#attempts.forget(consignment)
    this.#size--
    if (!consignment.template.durable) this.#volatile--
    this.#all.delete(consignment)
    this.#parts.names.left(consignment)
    this.#dispatch.ended(consignment)
    this.#pump()
  }

  // ---- how it went -------------------------------------------------------------------------------------------------

  found(consignment: Consignment): void {
    this.#dispatch.found(consignment)
  }

  refused(consignment: Consignment, error: unknown): void {
    this.#abandon(consignment, error)
  }

  missed(consignment: Consignment, error: unknown): void {
    const now = this.#parts.clock.monotonic()
    const { agent, pin, wish } = consignment
    consignment.failure = error
    this.#attempts.forget(consignment)
    this.#outbox.handle({ kind: 'withdraw', parcel: consignment }, now, this.#sink)
    if (consignment.stored) consignment.draft = undefined
    this.#dispatch.park(consignment, destinationOf(agent, pin ?? wish?.peer, wish?.instance), now)
    this.#pump()
  }

  progress(consignment: Consignment, running: boolean): Promise<unknown> | undefined {
    return this.#attempts.progress(consignment, running)
  }

  recognised(consignment: Consignment): void {
    this.#collisions.check(consignment, (error) => {
      consignment.again = error === undefined
      this.settle(consignment, error, undefined)
    })
  }

  settle(consignment: Consignment, error: unknown, delay: number | undefined, outcome?: Outcome): void {
    const code = error === undefined ? undefined : codeOf(error)
    if (consignment.precharged) void this.progress(consignment, false)
    this.#attempts.settled(consignment, error)
    const barred = consignment.template.group !== undefined && !this.#placed(consignment, error)
    const collided = code === 'ERR_FENCED' && !wasThrown(error)
    this.#attempts.ended(consignment, code, error, collided ? 'neutral' : outcome)
    if (error === undefined) this.#outbox.acknowledge(consignment, this.#sink)
    else if (this.#stopped) {
      if (!consignment.gone) this.#abandon(consignment, stopped())
    } else if (collided && consignment.state === 'in-flight') {
      const resend = this.#collisions.resolve(consignment)
      this.failed(consignment, collision(consignment.peer), 0, !resend, resend)
    } else this.#retry(consignment, error, delay, barred)
  }

  #retry(consignment: Consignment, error: unknown, delay: number | undefined, barred: boolean): void {
    if (wasReturned(error)) this.#attempts.returned(consignment)
    else if (this.#attempts.isPoison(consignment, error))
      this.failed(consignment, poisoned(consignment), undefined, true)
    else if (goesElsewhere(this.#parts, consignment, error, consignment.wanted)) {
      this.failed(consignment, error, 0, false, true)
    } else this.failed(consignment, error, delay, barred || isFinal(error))
  }

  /** Of a message in total order: false where its place came too late, and it can have no other. */
  #placed(consignment: Consignment, error: unknown): boolean {
    const { draft } = consignment
    const { places } = this.#parts
    if (draft !== undefined && error === undefined) places.acknowledged(draft)
    if (draft === undefined || error === undefined || !isVoided(error)) return true
    consignment.voids++
    return places.voided(draft)
  }

  failed(consignment: Consignment, error: unknown, delay: number | undefined, final: boolean, none = false): void {
    if (consignment.state !== 'in-flight') return
    const timedOutHere = consignment.peer === this.#parts.self && codeOf(error) === 'ERR_TIMEOUT'
    const spared =
      none || onlyWaited(consignment, error) || (consignment.template.durable && isAway(error) && !timedOutHere)
    const over = (final && !spared) || (consignment.overdue && codeOf(error) === 'ERR_TTL')
    this.#outbox.handle(
      { kind: 'failed', parcel: consignment, error, delay, final: over, spared },
      this.#parts.clock.monotonic(),
      this.#sink
    )
    if (consignment.stored && consignment.draft !== undefined && !consignment.gone) this.#attempts.note(consignment)
    this.#wakeup.arm()
  }

  #tick(now: number): void {
    this.#outbox.handle({ kind: 'tick' }, now, this.#sink)
    this.#dispatch.tick(now)
    this.#pump()
  }
}

/** That it was sent is told all the same. */
function ignored(): void {}
