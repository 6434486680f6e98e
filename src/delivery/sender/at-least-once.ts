/** The fast send path for at-least-once messages without durability, a key, an id or deduplication. */

import { copyFrom } from '../../../protocols/envelope/copy.ts'
import type { MeshError } from '../../../protocols/errors.ts'
import { withDeadline } from '../../base/deadline.ts'
import { Wakeup } from '../../base/wakeup.ts'
import { Draft } from '../../messaging/message-builder.ts'
import type { Template } from '../../messaging/templates.ts'
import type { Receipt } from '../../messaging/types.ts'
import type { CallOutcome } from '../../routing/core/outcome.ts'
import type { Member } from '../../routing/core/target-group.ts'
import { Outbox, type OutboxEffect } from '../core/outbox.ts'
import { cancelled, codeOf, deadLetterReason, isFinal, poisoned, stoppedError, wasUnaccepted } from '../failures.ts'
import { AttemptSender } from './attempt-sender.ts'
import type { Undelivered } from './dead-letters.ts'
import { type JobOwner, wasReturned } from './job-pools.ts'
import { onlyWaited } from './job-state.ts'
import { OpenSends } from './open-sends.ts'
import { PendingSend, type PendingSendOwner } from './pending-send.ts'
import {
  afterCoolDown,
  constraintsFor,
  goesElsewhere,
  type SendingComponents,
  type SendOverrides
} from './send-policy.ts'

/** Stores a dead letter. Resolves once it is stored or cannot be, with false if the node stopped first. */
export type DeadLetterSink = (lost: Undelivered, code: string, error: unknown) => Promise<boolean>

/** Keeps each message in memory and retries it until it is acknowledged or becomes a dead letter. */
export class AtLeastOnce implements PendingSendOwner, JobOwner<PendingSend> {
  readonly #components: SendingComponents
  readonly #sender: AttemptSender
  readonly #deadLetter: DeadLetterSink
  readonly #outbox: Outbox<PendingSend>
  readonly #open = new OpenSends<PendingSend>()
  readonly #sink = { push: (effect: OutboxEffect<PendingSend>) => this.#perform(effect) }
  readonly #wakeup: Wakeup
  #idle: PromiseWithResolvers<void> | undefined
  #stopped = false

  constructor(components: SendingComponents, random: () => number, deadLetter: DeadLetterSink) {
    this.#components = components
    this.#sender = new AttemptSender(components)
    this.#deadLetter = deadLetter
    this.#outbox = new Outbox(random)
    const { clock } = components
    const tick = (now: number) => this.#outbox.handle({ kind: 'tick' }, now, this.#sink)
    this.#wakeup = new Wakeup(clock, () => this.#outbox.wakeAt, tick)
  }

  /** The number of unsettled messages. */
  get outstanding(): number {
    return this.#outbox.size
  }

  get awaitsHandler(): boolean {
    return this.#open.values().some(({ running }) => running)
  }

  /** Resolves once nothing is outstanding. */
  drained(): Promise<void> {
    if (this.#outbox.size === 0) return Promise.resolve()
    this.#idle ??= Promise.withResolvers()
    return this.#idle.promise
  }

  /** Fails waiting messages with `ERR_STOPPED` now, and those in flight when their link closes. */
  stop(): void {
    this.#stopped = true
    this.#wakeup.stop()
    this.#outbox.handle({ kind: 'close', error: stoppedError() }, this.#components.clock.monotonic(), this.#sink)
    this.#components.pointToPoint.paused.forgetAll()
  }

  /** Resolves when the receiver's handler has returned. */
  sendReliably(template: Template, data: unknown, overrides: SendOverrides | undefined): Promise<Receipt> {
    const { messageBuilder, clock, links } = this.#components
    const draft = new Draft(template.attributes)
    messageBuilder.stamp(draft, template.attributes, overrides)
    // Encode now, because the caller may modify the data later.
    messageBuilder.encode(draft, data)
    if (draft.data === data) draft.data = copyFrom(draft.data, 0)
    const expires = overrides?.ttl === undefined ? Number.POSITIVE_INFINITY : links.turn.monotonic + overrides.ttl
    const pendingSend = new PendingSend(this, template, draft, overrides?.constraints, expires)
    this.#open.add(pendingSend)
    this.#sender.enter(pendingSend)
    this.#outbox.handle({ kind: 'send', outboxEntry: pendingSend }, links.turn.monotonic, this.#sink)
    return withDeadline(pendingSend.receipt, clock, overrides)
  }

  /** Withdraws an agent's unsettled messages with this id. Returns whether there were any. */
  cancel(source: string, id: string): boolean {
    const found = this.#open.find(source, id)
    for (const pendingSend of found) {
      pendingSend.cancelled = true
      this.#outbox.discard(pendingSend)
      this.#perform({ kind: 'given-up', outboxEntry: pendingSend, code: undefined, error: cancelled(id) })
      if (pendingSend.peer !== '') this.#components.pointToPoint.cancel(pendingSend.peer, pendingSend)
    }
    return found.length > 0
  }

  #perform(effect: OutboxEffect<PendingSend>): void {
    const { outboxEntry } = effect
    switch (effect.kind) {
      case 'transmit':
        this.#transmit(outboxEntry)
        break
      case 'done':
        this.#open.delete(outboxEntry)
        outboxEntry.delivered(this.#components.sent)
        break
      case 'given-up':
        this.#open.delete(outboxEntry)
        this.#sender.forget(outboxEntry)
        this.#giveUp(effect)
        break
    }
    if (this.#outbox.size === 0) {
      this.#idle?.resolve()
      this.#idle = undefined
    }
    this.#wakeup.arm()
  }

  /** An accepted message becomes a dead letter, which is stored before the send rejects. */
  #giveUp(effect: Extract<OutboxEffect<PendingSend>, { kind: 'given-up' }>): void {
    const { outboxEntry, code, error } = effect
    const why = deadLetterReason(outboxEntry, code, error)
    const final = code ?? codeOf(error)
    if (this.#stopped || outboxEntry.cancelled || wasUnaccepted(final)) outboxEntry.reject(why)
    else void this.#deadLetter(outboxEntry, final, why).then(() => outboxEntry.reject(why))
  }

  #transmit(pendingSend: PendingSend): void {
    const { pools } = this.#components
    if (pools.mustWait(pendingSend.template, pendingSend.constraints)) pools.add(pendingSend, this)
    else this.dispatch(pendingSend, undefined)
  }

  fail(pendingSend: PendingSend, error: unknown): void {
    this.#failed(pendingSend, error, undefined, false)
  }

  dispatch(pendingSend: PendingSend, offered: Member | undefined): void {
    if (pendingSend.state !== 'in-flight') return
    const { router, links, self, pointToPoint, order } = this.#components
    const { template } = pendingSend
    const constraints =
      pendingSend.member === undefined
        ? pendingSend.constraints
        : { ...pendingSend.constraints, avoid: pendingSend.member }
    const open = constraintsFor(this.#components, template.flow, constraints, pendingSend.refusals)
    const member = offered ?? router.choose(template.name, template.attributes.type, links.turn.monotonic, open)
    if (member === undefined) {
      this.#unresolved(pendingSend)
      return
    }
    const { peer } = member.target.place
    const { paused } = pointToPoint
    if (offered === undefined && paused.has(peer, template.flow)) {
      router.unanswered(member)
      paused.wait(template.flow, () => this.#transmit(pendingSend))
      return
    }
    const whenWritable = template.ordering === 'causal' && peer !== self ? order.whenWritable() : undefined
    if (whenWritable !== undefined) {
      router.unanswered(member)
      void whenWritable.then(() => this.#transmit(pendingSend))
      return
    }
    this.#sender.bind(pendingSend, member)
    try {
      this.#sender.transmit(pendingSend, peer)
    } catch (error) {
      // A full local queue says nothing about the receiver's health.
      const full = (error as MeshError).code === 'ERR_QUEUE_FULL'
      this.settle(pendingSend, error, undefined, full ? 'neutral' : undefined)
    }
  }

  /**
   * No instance is available. An unknown name is final on the first attempt. Open circuits are temporary and lead to a
   * retry.
   */
  #unresolved(pendingSend: PendingSend): void {
    const first = pendingSend.member === undefined && pendingSend.attempts === 1
    const { name, attributes } = pendingSend.template
    this.#components.resolver.find(
      name,
      attributes.type,
      pendingSend.constraints,
      () => this.#transmit(pendingSend),
      (error: unknown) => {
        if ((error as MeshError).code !== 'ERR_CIRCUIT_OPEN') this.#failed(pendingSend, error, undefined, first)
        else {
          const { delay, uncounted } = afterCoolDown(this.#components, name, pendingSend.constraints)
          this.#failed(pendingSend, error, delay, false, uncounted)
        }
      }
    )
  }

  /** `outcome` overrides the routing outcome derived from the error code. */
  settle(pendingSend: PendingSend, error: unknown, delay: number | undefined, outcome?: CallOutcome): void {
    const code = error === undefined ? undefined : codeOf(error)
    this.#sender.settled(pendingSend, error)
    this.#sender.ended(pendingSend, code, error, outcome)
    if (error === undefined) this.#outbox.acknowledge(pendingSend, this.#sink)
    else if (this.#stopped) this.#failed(pendingSend, stoppedError(), undefined, true)
    else if (wasReturned(error)) {
      this.#sender.forget(pendingSend)
      this.#components.pools.add(pendingSend, this)
    } else if (this.#sender.isPoison(pendingSend, error))
      this.#failed(pendingSend, poisoned(pendingSend), undefined, true)
    else if (goesElsewhere(this.#components, pendingSend, error, pendingSend.constraints))
      this.#failed(pendingSend, error, 0, false, true)
    else this.#failed(pendingSend, error, delay, isFinal(error))
  }

  #failed(
    pendingSend: PendingSend,
    error: unknown,
    delay: number | undefined,
    final: boolean,
    uncounted = false
  ): void {
    this.#outbox.handle(
      {
        kind: 'failed',
        outboxEntry: pendingSend,
        error,
        delay,
        final,
        uncounted: uncounted || onlyWaited(pendingSend, error)
      },
      this.#components.clock.monotonic(),
      this.#sink
    )
    this.#wakeup.arm()
  }
}
