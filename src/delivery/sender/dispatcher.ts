/** The send path for tracked messages: those that are durable, deduplicated, keyed or have a caller-supplied id. */

import { type ErrorCode, MeshError, wasThrown } from '../../../protocols/errors.ts'
import { Wakeup } from '../../base/wakeup.ts'
import { destinationOf, type Template } from '../../messaging/templates.ts'
import type { Receipt } from '../../messaging/types.ts'
import type { CallOutcome } from '../../routing/core/outcome.ts'
import { Outbox, type OutboxEffect } from '../core/outbox.ts'
import { SendScheduler } from '../core/send-scheduler.ts'
import {
  cancelled,
  codeOf,
  deadLetterReason,
  isFinal,
  isUnavailable,
  isVoided,
  poisoned,
  stoppedError,
  wasUnaccepted
} from '../failures.ts'
import type { DeadLetterSink } from './at-least-once.ts'
import { AttemptRunner, type AttemptRunnerComponents, type AttemptRunnerOwner } from './attempt-runner.ts'
import { Collisions, collision } from './collisions.ts'
import { DeleteBatcher } from './delete-batcher.ts'
import type { IdempotentSends } from './idempotent-sends.ts'
import { wasReturned } from './job-pools.ts'
import { onlyWaited } from './job-state.ts'
import { OpenSends } from './open-sends.ts'
import { goesElsewhere, type SendOverrides } from './send-policy.ts'
import type { TrackedSend, TrackedSendOwner } from './tracked-send.ts'
import { TrackedSendFactory } from './tracked-send-factory.ts'

export interface DispatcherComponents extends AttemptRunnerComponents {
  random: () => number
  limits: { outboxMessages: number; durableTtl: number }
  deadLetter: DeadLetterSink
  /** Deduplicates sends by caller-supplied id. */
  names: Pick<IdempotentSends, 'begin' | 'left' | 'done'>
}

/**
 * The in-flight limits: about four times what keeps a link and a disk busy, in memory that a small machine can spare.
 */
const WINDOW = { messages: 1_024, bytes: 64 * 2 ** 20 }

/**
 * Drives `SendScheduler`, which picks the next message, and `Outbox`, which times its retries. A durable message is on
 * disk before its caller gets a 'stored' receipt, and a sequence number is reserved on disk before it is sent.
 */
export class Dispatcher implements TrackedSendOwner, AttemptRunnerOwner {
  readonly factory: TrackedSendFactory
  readonly #components: DispatcherComponents
  readonly #attempts: AttemptRunner
  readonly #collisions: Collisions
  readonly #outbox: Outbox<TrackedSend>
  readonly #dispatch: SendScheduler<TrackedSend>
  readonly #all = new OpenSends<TrackedSend>()
  readonly #removals: DeleteBatcher
  readonly #sink = { push: (effect: OutboxEffect<TrackedSend>) => this.#perform(effect) }
  readonly #wakeup: Wakeup
  #idle: PromiseWithResolvers<void> | undefined
  /** All unsettled messages, and those of them that are not durable. */
  #size = 0
  #volatile = 0
  #pumping = false
  #stopped = false

  constructor(components: DispatcherComponents) {
    this.#components = components
    this.factory = new TrackedSendFactory(components, this)
    this.#attempts = new AttemptRunner(components, this)
    this.#collisions = new Collisions(components)
    this.#outbox = new Outbox(components.random)
    this.#dispatch = new SendScheduler(WINDOW, components.random)
    this.#removals = new DeleteBatcher(components.store, components.clock)
    const next = () => Math.min(this.#outbox.wakeAt, this.#dispatch.wakeAt)
    this.#wakeup = new Wakeup(components.clock, next, (now) => this.#tick(now))
  }

  get outstanding(): number {
    return this.#size
  }

  unreachable(): Iterable<[agent: string, messages: number]> {
    return this.#dispatch.unreachable()
  }

  /** Resolves once only durable messages without a receiver remain. */
  drained(): Promise<void> {
    if (this.#isDrained) return Promise.resolve()
    this.#idle ??= Promise.withResolvers()
    return this.#idle.promise
  }

  get awaitsHandler(): boolean {
    return this.#volatile > 0 && this.#all.values().some(({ running, template }) => running && !template.durable)
  }

  get #isDrained(): boolean {
    return this.#volatile === 0 && this.#dispatch.admitted === 0
  }

  /**
   * Rejects queued messages with `ERR_STOPPED` now, and those in flight when their link closes. Stored messages resume
   * at the next start.
   */
  stop(): void {
    this.#stopped = true
    this.#wakeup.stop()
    this.#removals.stop()
    // Share one error, because there may be a million messages.
    const error = stoppedError()
    for (const trackedSend of this.#all.values()) {
      if (trackedSend.state !== 'in-flight') this.#abandon(trackedSend, error)
    }
  }

  /** Resumes messages that wait for an instance of the agent. */
  wake(agent: string): void {
    this.#dispatch.wake(agent)
    this.#pump()
  }

  /** Withdraws an agent's unsettled messages with this id. Resolves when their records are deleted. */
  async cancel(source: string, id: string): Promise<boolean> {
    const { numbers, outboxStore, store, pointToPoint } = this.#components
    const found = this.#all.find(source, id)
    const removals = found.flatMap((trackedSend) => outboxStore.removal(trackedSend))
    for (const trackedSend of found) {
      trackedSend.cancelled = true
      if (trackedSend.peer !== '') pointToPoint.cancel(trackedSend.peer, trackedSend)
      this.#abandon(trackedSend, cancelled(id))
      numbers.release(trackedSend)
    }
    if (removals.length > 0) await store().write(removals)
    return found.length > 0
  }

  /** Throws `ERR_NO_DATA_DIR`, `ERR_QUEUE_FULL`. */
  compose(template: Template, data: unknown, overrides: SendOverrides | undefined): TrackedSend {
    const { store, limits } = this.#components
    if (this.#stopped) throw stoppedError()
    if (template.durable && !store().durable) {
      throw new MeshError('ERR_NO_DATA_DIR', 'A durable message needs a node with a dataDir.')
    }
    if (this.#size >= limits.outboxMessages) {
      throw new MeshError(
        'ERR_QUEUE_FULL',
        `The outbox is full with ${this.#size} unsettled messages. Raise limits.outboxMessages.`
      )
    }
    return this.factory.compose(template, data, overrides)
  }

  /** Queues a message for delivery and returns its receipt. */
  sendReliably(trackedSend: TrackedSend): Promise<Receipt> {
    const { receipt } = trackedSend
    if (this.#stopped) {
      trackedSend.reject(stoppedError())
      return receipt
    }
    if (trackedSend.template.durable) trackedSend.record = this.#components.outboxStore.key()
    this.#take(trackedSend)
    this.#pump()
    if (trackedSend.record !== '' && !trackedSend.writing) this.#attempts.write(trackedSend)
    return receipt
  }

  /** Queues stored messages. Their payloads are reloaded on admission. */
  resume(trackedSends: Iterable<TrackedSend>): void {
    for (const trackedSend of trackedSends) {
      trackedSend.draft = undefined
      trackedSend.stored = trackedSend.writing = true
      this.#take(trackedSend)
    }
    this.#pump()
  }

  #take(trackedSend: TrackedSend): void {
    this.#size++
    if (!trackedSend.template.durable) this.#volatile++
    this.#all.add(trackedSend)
    this.#components.names.begin(trackedSend)
    this.#outbox.keep(trackedSend)
    this.#dispatch.add(trackedSend)
    this.#wakeup.arm()
  }

  /** Starts every message that can be admitted. */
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
    if (this.#isDrained) {
      this.#idle?.resolve()
      this.#idle = undefined
    }
    this.#wakeup.arm()
  }

  #perform(effect: OutboxEffect<TrackedSend>): void {
    const { outboxEntry } = effect
    switch (effect.kind) {
      case 'transmit':
        if (this.#stopped) this.#abandon(outboxEntry, stoppedError())
        else if (outboxEntry.crashes >= this.#components.maxCrashes)
          this.failed(outboxEntry, poisoned(outboxEntry), undefined, true)
        else this.#attempts.begin(outboxEntry)
        break
      case 'done':
        this.#done(outboxEntry)
        break
      case 'given-up':
        this.#giveUp(outboxEntry, effect.code, effect.error)
        break
    }
  }

  #done(trackedSend: TrackedSend): void {
    const { store, names } = this.#components
    this.#components.numbers.verify(trackedSend)
    this.#components.numbers.release(trackedSend)
    const named = trackedSend.name === undefined ? undefined : names.done(trackedSend)
    // Without an outbox record, a lost id would not be restored by a resend, so write it now.
    if (trackedSend.record !== '') this.#removals.add(trackedSend, named)
    else if (named !== undefined && named.length > 0) void store().write(named).catch(ignored)
    this.#leave(trackedSend)
    trackedSend.ended(!trackedSend.template.acknowledged ? 'sent' : trackedSend.again ? 'duplicate' : 'delivered')
  }

  /** An accepted message becomes a dead letter, which is stored before the send rejects. */
  #giveUp(trackedSend: TrackedSend, code: ErrorCode | undefined, error: unknown): void {
    const why = deadLetterReason(trackedSend, code, error)
    this.#leave(trackedSend)
    const final = code ?? codeOf(error)
    if (!trackedSend.template.durable && !trackedSend.resent && wasUnaccepted(final)) {
      this.#components.numbers.release(trackedSend)
      trackedSend.reject(why)
      return
    }
    const { names } = this.#components
    // Hold the id until the dead letter exists, so that a repeated send joins this outcome.
    names.begin(trackedSend)
    void this.#components.deadLetter(trackedSend, final, why).then((over) => {
      names.left(trackedSend)
      if (over && trackedSend.storedClaim !== trackedSend.claim) this.#components.numbers.forgetFormer(trackedSend)
      trackedSend.reject(over ? why : stoppedError())
    })
  }

  /** Rejects without a dead letter: the message was not accepted, was cancelled or is left to the next process. */
  #abandon(trackedSend: TrackedSend, error: unknown): void {
    this.#outbox.discard(trackedSend)
    this.#leave(trackedSend)
    trackedSend.reject(error)
  }

  #leave(trackedSend: TrackedSend): void {
    this.#attempts.forget(trackedSend)
    this.#size--
    if (!trackedSend.template.durable) this.#volatile--
    this.#all.delete(trackedSend)
    this.#components.names.left(trackedSend)
    this.#dispatch.ended(trackedSend)
    this.#pump()
  }

  found(trackedSend: TrackedSend): void {
    this.#dispatch.found(trackedSend)
  }

  refused(trackedSend: TrackedSend, error: unknown): void {
    this.#abandon(trackedSend, error)
  }

  missed(trackedSend: TrackedSend, error: unknown): void {
    const now = this.#components.clock.monotonic()
    const { agent, pin, constraints } = trackedSend
    trackedSend.failure = error
    this.#attempts.forget(trackedSend)
    this.#outbox.handle({ kind: 'withdraw', outboxEntry: trackedSend }, now, this.#sink)
    if (trackedSend.stored) trackedSend.draft = undefined
    this.#dispatch.park(trackedSend, destinationOf(agent, pin ?? constraints?.peer, constraints?.instance), now)
    this.#pump()
  }

  progress(trackedSend: TrackedSend, running: boolean): Promise<unknown> | undefined {
    return this.#attempts.progress(trackedSend, running)
  }

  recognised(trackedSend: TrackedSend): void {
    this.#collisions.check(trackedSend, (error) => {
      trackedSend.again = error === undefined
      this.settle(trackedSend, error, undefined)
    })
  }

  settle(trackedSend: TrackedSend, error: unknown, delay: number | undefined, outcome?: CallOutcome): void {
    const code = error === undefined ? undefined : codeOf(error)
    if (trackedSend.precharged) void this.progress(trackedSend, false)
    this.#attempts.settled(trackedSend, error)
    const barred = trackedSend.template.group !== undefined && !this.#placed(trackedSend, error)
    const collided = code === 'ERR_FENCED' && !wasThrown(error)
    this.#attempts.ended(trackedSend, code, error, collided ? 'neutral' : outcome)
    if (error === undefined) this.#outbox.acknowledge(trackedSend, this.#sink)
    else if (this.#stopped) {
      if (!trackedSend.gone) this.#abandon(trackedSend, stoppedError())
    } else if (collided && trackedSend.state === 'in-flight') {
      const resend = this.#collisions.resolve(trackedSend)
      this.failed(trackedSend, collision(trackedSend.peer), 0, !resend, resend)
    } else this.#retry(trackedSend, error, delay, barred)
  }

  #retry(trackedSend: TrackedSend, error: unknown, delay: number | undefined, barred: boolean): void {
    if (wasReturned(error)) this.#attempts.returned(trackedSend)
    else if (this.#attempts.isPoison(trackedSend, error))
      this.failed(trackedSend, poisoned(trackedSend), undefined, true)
    else if (goesElsewhere(this.#components, trackedSend, error, trackedSend.wanted)) {
      this.failed(trackedSend, error, 0, false, true)
    } else this.failed(trackedSend, error, delay, barred || isFinal(error))
  }

  /** Updates total-order state. Returns false if the message's number was voided and cannot be replaced. */
  #placed(trackedSend: TrackedSend, error: unknown): boolean {
    const { draft } = trackedSend
    const { places } = this.#components
    if (draft !== undefined && error === undefined) places.acknowledged(draft)
    if (draft === undefined || error === undefined || !isVoided(error)) return true
    trackedSend.voids++
    return places.voided(draft)
  }

  failed(trackedSend: TrackedSend, error: unknown, delay: number | undefined, final: boolean, none = false): void {
    if (trackedSend.state !== 'in-flight') return
    const timedOutHere = trackedSend.peer === this.#components.self && codeOf(error) === 'ERR_TIMEOUT'
    const uncounted =
      none || onlyWaited(trackedSend, error) || (trackedSend.template.durable && isUnavailable(error) && !timedOutHere)
    const over = (final && !uncounted) || (trackedSend.overdue && codeOf(error) === 'ERR_TTL')
    this.#outbox.handle(
      { kind: 'failed', outboxEntry: trackedSend, error, delay, final: over, uncounted },
      this.#components.clock.monotonic(),
      this.#sink
    )
    if (trackedSend.stored && trackedSend.draft !== undefined && !trackedSend.gone) this.#attempts.note(trackedSend)
    this.#wakeup.arm()
  }

  #tick(now: number): void {
    this.#outbox.handle({ kind: 'tick' }, now, this.#sink)
    this.#dispatch.tick(now)
    this.#pump()
  }
}

/** The send succeeds even if its id could not be stored. */
function ignored(): void {}
