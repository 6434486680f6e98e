/** Drives the pipeline state machine: calls the stages, runs retry timers and reports each item's outcome. */

import type { TraceContext } from '../../protocols/envelope/message/message.ts'
import { rootTrace } from '../../protocols/envelope/message/message-trace.ts'
import { MeshError, RemoteError, toRemoteShape } from '../../protocols/errors.ts'
import type { PipelineStats } from '../../protocols/pipeline/messages.ts'
import { Cancellation } from '../base/cancellation.ts'
import { DEFAULT_MAX_RETRIES } from '../base/core/retry.ts'
import type { Clock, RandomSource, Timer } from '../base/ports.ts'
import { discardSource, sourceIn } from '../base/source.ts'
import type { Charges, Outcome } from '../delivery/core/failure-policy.ts'
import { lossOf } from '../delivery/core/worker-loss.ts'
import { outcomeOfRequest } from '../delivery/requests/failover.ts'
import type { StageFailure } from '../delivery/sender/dead-letters/lost-item.ts'
import type { Member } from '../routing/core/target-group.ts'
import { AdmissionQueue } from './admission-queue.ts'
import { PipelineMachine } from './core/machine.ts'
import type { Loss, PipelineEffect, PipelineInput, StagePlan } from './core/types.ts'
import { Latencies } from './latency.ts'
import type { PipelinePlan } from './options.ts'
import type { LetterStore, PipelineEvent, PipelinePort } from './port.ts'

/** The submitter of an item. It receives exactly one outcome. Its methods must not throw. */
export interface ItemOwner {
  /** The parent trace of the stage calls. If undefined, the item starts a new trace. */
  readonly trace: TraceContext | undefined
  finished(sequence: number, value: unknown): void
  lost(sequence: number, reason: 'skipped' | 'dead-lettered', loss: Loss): void
  /** The item, or another one of its batch, has failed with `loss`. Without `loss`, the pipeline was closed. */
  stopped(sequence: number, loss: Loss | undefined, error: MeshError): void
  /** The owner cancelled the item. */
  withdrawn?(): void
}

/** A `process()` loop. Its items keep their order, and they fail together. */
export interface BatchOwner extends ItemOwner {
  /** A drain waits for the handler that runs this loop. */
  readonly isInHandler: boolean
  /** Enters no more items. Unless its source has ended, the loop throws `error` after the results of those in flight. */
  interrupt(error: MeshError): void
}

export interface DriverComponents {
  port: PipelinePort
  clock: Clock
  rng: RandomSource
  /** Emits a node event. Must not throw. */
  events: (event: PipelineEvent) => void
  letters: LetterStore
  /** Wraps an item's owner with a span when tracing is enabled. */
  record?: ((owner: ItemOwner, pipeline: string) => ItemOwner) | undefined
}

/** What all stage calls of one item share. */
interface ItemContext {
  readonly owner: ItemOwner
  readonly correlation: string
  readonly trace: TraceContext
  /** It came from `send()`. */
  readonly isSingle: boolean
  /** Set if the item is a stream. */
  readonly stream: unknown
  /** A failing pool has released it for its next call. */
  isReleased: boolean
}

export class PipelineDriver {
  readonly id: string
  readonly highWatermark: number
  readonly admission: AdmissionQueue
  readonly #machine: PipelineMachine
  readonly #port: PipelinePort
  readonly #clock: Clock
  readonly #events: (event: PipelineEvent) => void
  readonly #letters: LetterStore
  readonly #record: DriverComponents['record']
  readonly #latencies = new Latencies()
  /** Distinguishes this run of the pipeline from earlier ones. See protocols/pipeline. */
  readonly #run: string
  readonly #items = new Map<number, ItemContext>()
  readonly #batches = new Set<BatchOwner>()
  /** The writes of dead letters that are in progress. */
  readonly #writes = new Set<Promise<void>>()
  readonly #calls = new Map<number, Cancellation>()
  readonly #timers = new Map<number, Timer>()
  /** The items that have lost a worker more than once and wait for their next call. */
  readonly #suspects = new Map<number, { agent: string; charges: Charges }>()
  readonly #effects: PipelineEffect[] = []
  /** Withdrawn items that the machine has not been told of yet. */
  readonly #withdrawn: number[] = []
  #performing = false
  #completed = 0
  #nextBatch = 0
  /** The items of `send()` calls. They share one `highWatermark`, and each batch has its own. */
  #singles = 0
  #onIdle: (() => void)[] = []
  #onReconfigured: (() => void)[] = []

  constructor(id: string, { stages, highWatermark }: PipelinePlan, components: DriverComponents) {
    const { port, clock, rng, events, letters, record } = components
    this.id = id
    this.highWatermark = highWatermark
    this.#port = port
    this.#clock = clock
    this.#events = events
    this.#letters = letters
    this.#record = record
    this.#run = Buffer.from(rng.bytes(8)).toString('hex')
    this.#machine = new PipelineMachine({ stages, random: () => rng.random() })
    this.admission = new AdmissionQueue(() => this.#singles < highWatermark)
  }

  get nextSequence(): number {
    return this.#machine.nextSequence
  }

  /** Whether an item is in flight, or its dead letter is being stored. */
  get busy(): boolean {
    return !this.#machine.idle || this.#writes.size > 0
  }

  /** Returns the id under which the owner's items enter. */
  openBatch(owner: BatchOwner): number {
    if (this.admission.closed === undefined) this.#batches.add(owner)
    else owner.interrupt(this.admission.closed)
    return this.#nextBatch++
  }

  closeBatch(owner: BatchOwner): void {
    this.#batches.delete(owner)
  }

  /** Adds an item. Without `batch`, call it through the admission queue. */
  enter(value: unknown, given: ItemOwner, batch?: number): number {
    const sequence = this.#machine.nextSequence
    const owner = this.#record?.(given, this.id) ?? given
    const correlation = `${this.#run}/${sequence}`
    const trace = owner.trace ?? rootTrace(correlation, false)
    const isSingle = batch === undefined
    if (isSingle) this.#singles++
    this.#items.set(sequence, { owner, correlation, trace, isSingle, stream: sourceIn(value), isReleased: false })
    this.#handle({ kind: 'enter', value, batch })
    return sequence
  }

  /** Cancels an item. Its owner receives no further outcome. */
  withdraw(sequence: number): void {
    const owner = this.#disown(sequence)
    if (owner === undefined) return
    owner.withdrawn?.()
    if (this.#withdrawn.push(sequence) === 1) queueMicrotask(() => this.#flushWithdrawals())
  }

  /** Withdraws the newest item first. Otherwise each freed slot would start the next item that is being cancelled. */
  #flushWithdrawals(): void {
    if (this.#withdrawn.length === 0) return
    for (const sequence of this.#withdrawn.splice(0).sort((a, b) => b - a)) this.#handle({ kind: 'withdraw', sequence })
  }

  /** Interrupts the loops that no handler runs. An endless source would keep this node's agents busy throughout a drain. */
  beginDrain(error: MeshError): void {
    for (const batch of this.#batches) if (!batch.isInHandler) batch.interrupt(error)
  }

  /** Refuses new items with `error`. Resolves when the items in flight and those waiting for room have finished. */
  async drain(error: MeshError): Promise<void> {
    this.admission.stopAdmitting(error)
    for (const batch of this.#batches) batch.interrupt(error)
    while (this.busy) {
      if (this.#machine.idle) await Promise.all(this.#writes)
      else await new Promise<void>((resolve) => this.#onIdle.push(resolve))
    }
  }

  /** Resolves when the previous stages have drained. */
  reconfigure(stages: readonly StagePlan[]): Promise<void> {
    this.#handle({ kind: 'reconfigure', stages })
    this.#latencies.keep(stages.map((stage) => stage.name))
    this.#events({ kind: 'pipeline-reconfigured', pipeline: this.id, stages: stages.map((stage) => stage.name) })
    if (!this.#machine.changing) return Promise.resolve()
    return new Promise((resolve) => this.#onReconfigured.push(resolve))
  }

  /** Refuses all items, and cancels those in flight. Their owners receive `error`. */
  abort(error: MeshError): void {
    this.admission.close(error)
    for (const batch of this.#batches) batch.interrupt(error)
    const unfinished = this.#machine.unfinished()
    this.#handle({ kind: 'abort' })
    for (const sequence of unfinished) this.#disown(sequence)?.stopped(sequence, undefined, error)
  }

  stats(): PipelineStats {
    const stages = this.#machine.status.map((stage) => ({ ...stage, latency: this.#latencies.of(stage.name) }))
    return {
      id: this.id,
      entered: this.#machine.nextSequence,
      completed: this.#completed,
      inFlight: this.#machine.inFlight,
      highWatermark: this.highWatermark,
      stages
    }
  }

  /** Re-entrant: an input raised by an effect queues its effects behind the pending ones. */
  #handle(input: PipelineInput, now = this.#clock.monotonic()): void {
    this.#machine.handle(input, now, this.#effects)
    if (this.#performing) return
    this.#performing = true
    try {
      let i = 0
      do {
        while (i < this.#effects.length) this.#perform(this.#effects[i++]!)
        if (this.admission.waiting > 0) this.admission.open()
      } while (i < this.#effects.length)
    } finally {
      this.#effects.length = 0
      this.#performing = false
    }
  }

  #perform(effect: PipelineEffect): void {
    switch (effect.kind) {
      case 'call':
        this.#start(effect)
        break
      case 'cancel': {
        const call = this.#calls.get(effect.sequence)
        this.#calls.delete(effect.sequence)
        call?.abort(new MeshError('ERR_ABORTED', `Pipeline '${this.id}' cancelled this item.`))
        break
      }
      case 'set-timer':
        this.#timers.set(
          effect.sequence,
          this.#clock.after(effect.delay, () => this.#endPause(effect.sequence))
        )
        break
      case 'cancel-timer':
        this.#timers.get(effect.sequence)?.cancel()
        this.#timers.delete(effect.sequence)
        break
      case 'result':
        this.#completed++
        this.#disown(effect.sequence)?.finished(effect.sequence, effect.value)
        break
      case 'skipped':
        this.#events({ kind: 'pipeline-skipped', ...this.#failureOf(effect.loss) })
        this.#disown(effect.loss.sequence)?.lost(effect.loss.sequence, effect.kind, effect.loss)
        break
      case 'dead-lettered':
      case 'poisoned':
        this.#deadLetter(effect.loss, effect.kind)
        break
      case 'stopped':
        this.#stop(effect.loss, effect.unfinished)
        break
      case 'idle':
        for (const resolve of this.#onIdle.splice(0)) resolve()
        break
      case 'reconfigured':
        for (const resolve of this.#onReconfigured.splice(0)) resolve()
    }
  }

  /** Makes the call. While the stage's pool is failing, pauses the item instead, and its slot goes to other batches. */
  #start(effect: PipelineEffect & { kind: 'call' }): void {
    const { sequence, attempt, stage, charges } = effect
    // The item may have been withdrawn since the machine asked for this call.
    const item = this.#items.get(sequence)
    const cancellation = new Cancellation()
    if (item === undefined || item.isReleased) return void this.#call(effect, item, cancellation)
    const probe = {
      runs: attempt - 1,
      isLast: charges?.isLast(stage.retries) ?? stage.retries === 0,
      isOrdered: !item.isSingle,
      followers: () => this.#machine.queuedAt(sequence)
    }
    const held = this.#port.hold?.(this.id, stage, probe, cancellation)
    if (held === undefined) return void this.#call(effect, item, cancellation)
    this.#timers.set(sequence, { cancel: () => cancellation.abort(undefined) })
    this.#handle({ kind: 'held', sequence, attempt })
    const release = (): void => {
      item.isReleased = true
      this.#endPause(sequence)
    }
    held.then(release, () => {})
  }

  async #call(
    effect: PipelineEffect & { kind: 'call' },
    item: ItemContext | undefined,
    cancellation: Cancellation
  ): Promise<void> {
    const { sequence, attempt, stage, value, charges, established } = effect
    if (item !== undefined) item.isReleased = false
    this.#calls.set(sequence, cancellation)
    this.#suspects.delete(sequence)
    const began = this.#clock.monotonic()
    const { correlation = `${this.#run}/${sequence}`, trace } = item ?? {}
    let input: PipelineInput
    let member: Member | undefined
    let sentAt = began
    const sentTo = (chosen: Member): void => {
      sentAt = this.#clock.monotonic()
      member = chosen
      if (charges === undefined) return
      this.#port.acquit?.(stage.agent, charges)
      queueMicrotask(() => this.#handle({ kind: 'acquitted', sequence }))
    }
    try {
      const { data } = await this.#port.request(stage.agent, value, {
        type: stage.name,
        routing: { pattern: 'pipeline', pipeline: this.id, correlation },
        trace,
        attempt,
        signal: cancellation,
        timeout: stage.timeout,
        stage: {
          failedOn: charges?.failedOn ?? [],
          lastOn: charges?.lastOn,
          established,
          isRepeatable: stage.repeatable !== false,
          sentTo
        }
      })
      if (member !== undefined) this.#port.judge?.(this.id, stage, member, sentAt)
      input = { kind: 'succeeded', sequence, attempt, value: data }
    } catch (error) {
      const wasGone = member !== undefined && this.#port.wasGone?.(member, this.#clock.monotonic() - sentAt) === true
      const cause = outcomeOfStage(error, wasGone, member?.withdrawn === true)
      // The request has read or closed a stream, so it would refuse a retry, and that refusal would hide this error.
      const outcome = sourceIn(value) === undefined ? cause : 'refused'
      if (member !== undefined && cause === 'failed' && !cancellation.aborted)
        this.#port.judge?.(this.id, stage, member, sentAt, correlation)
      if (charges !== undefined) this.#port.acquit?.(stage.agent, charges)
      // A gateway that reports a lost worker is alive itself, so each report counts.
      const process = member === undefined || error instanceof RemoteError ? undefined : lossOf(member, attempt)
      const isLoss = outcome === 'crashed' || outcome === 'unconfirmed'
      const worker = isLoss ? process : member?.target.locality.peer
      if (isLoss && charges !== undefined && this.#items.has(sequence))
        this.#suspects.set(sequence, { agent: stage.agent, charges })
      const now = this.#clock.monotonic()
      const pool = this.#port.poolOf?.(this.id, stage)
      // A stage that has never worked, or has fewer retries than the default, is meant to fail early.
      const borrow = (): boolean =>
        established && (charges?.retries ?? 0) >= DEFAULT_MAX_RETRIES && pool?.lendRetry(now) === true
      const run = { ranMs: now - sentAt, isPoolFailing: pool?.isFailing(now) === true, borrow }
      input = { kind: 'failed', sequence, attempt, error, outcome, worker, ...run }
    }
    this.#flushWithdrawals()
    if (this.#calls.get(sequence) !== cancellation) return
    this.#calls.delete(sequence)
    // A suspect holds up its stage until it can run alone, which is needless once its worker is back.
    for (const suspect of this.#suspects.values()) this.#port.acquit?.(suspect.agent, suspect.charges)
    const now = this.#clock.monotonic()
    if (input.kind === 'succeeded') this.#latencies.record(stage.name, now - began)
    this.#handle(input, now)
  }

  #endPause(sequence: number): void {
    this.#timers.delete(sequence)
    this.#handle({ kind: 'timer', sequence })
  }

  /** An item counts as dead-lettered only once its letter is stored. Otherwise it fails, as a stream always does. */
  #deadLetter(loss: Loss, kind: 'dead-lettered' | 'poisoned'): void {
    const { sequence, stage, item, input } = loss
    const letter = { ...this.#failureOf(loss), agent: stage.agent, item, input }
    // A loop just omits the item, whereas `send()` rejects. The stage's own policy reports a poison item.
    const isUnreported = kind === 'dead-lettered' && this.#items.get(sequence)?.isSingle === false
    const owner = kind === 'poisoned' ? undefined : this.#disown(sequence)
    const isStream = sourceIn(item) !== undefined
    const added = isStream ? Promise.resolve('A stream cannot be stored.') : this.#letters.addItem(letter, isUnreported)
    const reported = added.then((refusal) => {
      this.#writes.delete(reported)
      if (refusal === undefined) {
        this.#events({ kind: 'pipeline-dead-letter', ...letter })
        owner?.lost(sequence, 'dead-lettered', loss)
      } else owner?.stopped(sequence, loss, lossError(this.id, 'stopped', loss, [sequence], refusal))
    })
    this.#writes.add(reported)
  }

  #stop(loss: Loss, unfinished: readonly number[]): void {
    this.#events({ kind: 'pipeline-stopped', ...this.#failureOf(loss), unfinished })
    const failure = lossError(this.id, 'stopped', loss, unfinished)
    for (const one of unfinished) this.#disown(one)?.stopped(one, loss, failure)
  }

  #failureOf({ sequence, stage, error, attempts }: Loss): StageFailure {
    return { pipeline: this.id, stage: stage.name, sequence, error, attempts }
  }

  #disown(sequence: number): ItemOwner | undefined {
    const item = this.#items.get(sequence)
    if (item === undefined) return undefined
    this.#items.delete(sequence)
    this.#suspects.delete(sequence)
    if (item.isSingle) this.#singles--
    discardSource(item.stream)
    return item.owner
  }
}

/** The request has already waited for a worker as long as it may, so a further wait costs one of the stage's retries. */
function outcomeOfStage(error: unknown, wasGone: boolean, wasDraining: boolean): Outcome {
  const outcome = outcomeOfRequest(error, wasGone)
  if (wasDraining && outcome === 'crashed') return 'interrupted'
  return outcome === 'not-started' || outcome === 'postponed' ? 'shed' : outcome
}

/** The error for a failed item. It names the stage, the attempts and the unfinished items of the same caller. */
export function lossError(
  pipeline: string,
  reason: 'skipped' | 'dead-lettered' | 'stopped',
  loss: Loss,
  unfinished: readonly number[],
  letterRefusal?: string
): MeshError {
  const { sequence, stage, error, attempts } = loss
  const notKept = letterRefusal === undefined ? '' : `\nThe item has no dead letter. ${letterRefusal}`
  const why = toRemoteShape(error).message + notKept
  const text = `stage '${stage.name}' of pipeline '${pipeline}' failed on item ${sequence} after ${attempts} attempts: ${why}`
  const details = { pipeline, reason, stage: stage.name, sequence, attempts, unfinished }
  return new MeshError('ERR_PIPELINE', text, { cause: error, details })
}
