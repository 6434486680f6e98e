/** The pipeline state machine: item order, stage concurrency, retries and backpressure. */

import { adviceOf } from '../../../protocols/errors.ts'
import type { Machine, Random, Sink } from '../../base/core/machine.ts'
import { failureDelay, type RetryPolicy } from '../../base/core/retry.ts'
import { Charges, type Verdict } from '../../delivery/core/failure-policy.ts'
import { createStageChain, type Item, type Stage, type StageChain, statusOf } from './stage.ts'
import type { Loss, PipelineEffect, PipelineInput, StagePlan, StageStatus } from './types.ts'

export interface PipelineMachineOptions {
  stages: readonly StagePlan[]
  /** Maximum items between entry and release. */
  highWatermark: number
  random: Random
}

type Effects = Sink<PipelineEffect>

/**
 * Items start each stage and leave in the order in which they entered. An item counts against `highWatermark` until its
 * result is released, so a slow consumer slows the source.
 *
 * Reconfiguration creates a new chain of stages, which starts when the previous chain has finished. An agent in both
 * chains therefore sees items in order and within its concurrency.
 */
export class PipelineMachine implements Machine<PipelineInput, PipelineEffect> {
  readonly #highWatermark: number
  readonly #random: Random
  /** The items in the pipeline, by sequence number. */
  readonly #items = new Map<number, Item>()
  /** The first chain is running, and the last accepts new items. */
  #lines: [StageChain, ...StageChain[]]
  #next = 0
  /** The number of the item that leaves next. */
  #head = 0
  /** Items entered and not released: never above the high watermark. */
  #held = 0

  constructor(options: PipelineMachineOptions) {
    this.#highWatermark = options.highWatermark
    this.#random = options.random
    this.#lines = [createStageChain(options.stages, 0, undefined)]
  }

  get nextSequence(): number {
    return this.#next
  }

  get capacity(): number {
    return this.#highWatermark - this.#held
  }

  /** True if nothing is in flight. Results may still await release. */
  get idle(): boolean {
    return this.#items.size === 0
  }

  /** True while a previous configuration still has items. */
  get changing(): boolean {
    return this.#lines.length > 1
  }

  get status(): StageStatus[] {
    return this.#lines.at(-1)!.stages.map(statusOf)
  }

  /** The sequence numbers of items whose outcome has not been reported, in order. */
  unfinished(): number[] {
    return this.#unreported().map((item) => item.sequence)
  }

  /** The number of items that wait for the stage of this one. */
  queuedAt(sequence: number): number {
    const item = this.#items.get(sequence)
    return item?.state === 'running' ? stageOf(item).queued : 0
  }

  #unreported(): Item[] {
    return [...this.#items.values()].filter((item) => item.state !== 'dropped')
  }

  handle(input: PipelineInput, now: number, effects: Effects): void {
    const full = this.capacity === 0
    const idle = this.idle
    switch (input.kind) {
      case 'enter':
        this.#enter(input, effects)
        break
      case 'succeeded':
        this.#succeeded(this.#running(input), input.value, effects)
        break
      case 'failed':
        this.#failed(this.#running(input), input, now, effects)
        break
      case 'acquitted':
        this.#endIsolation(this.#items.get(input.sequence), effects)
        break
      case 'timer':
        this.#retry(this.#items.get(input.sequence), effects)
        break
      case 'release':
        if (this.#held > this.#items.size) this.#held--
        break
      case 'withdraw': {
        const item = this.#items.get(input.sequence)
        if (item !== undefined && item.state !== 'dropped') this.#drop([item], effects)
        break
      }
      case 'reconfigure':
        this.#lines.push(createStageChain(input.stages, this.#next, this.#lines.at(-1)))
        this.#shiftLines(effects)
        break
      case 'abort':
        this.#drop(this.#unreported(), effects)
    }
    if (full && this.capacity > 0) effects.push({ kind: 'room' })
    if (!idle && this.idle) effects.push({ kind: 'idle' })
  }

  /** Returns the item only if `attempt` is current, because cancelled attempts may still reply. */
  #running({ sequence, attempt }: { sequence: number; attempt: number }): Item | undefined {
    const item = this.#items.get(sequence)
    return item?.state === 'running' && item.attempts === attempt ? item : undefined
  }

  #enter({ value, submitter }: PipelineInput & { kind: 'enter' }, effects: Effects): void {
    if (this.capacity <= 0) throw new RangeError('An item entered a full pipeline.')
    const line = this.#lines.at(-1)!
    const sequence = this.#next++
    const item: Item = {
      sequence,
      line,
      submitter,
      original: value,
      value,
      stage: 0,
      state: 'waiting',
      attempts: 0,
      charges: undefined
    }
    this.#items.set(sequence, item)
    this.#held++
    line.unfinished++
    this.#arrive(item, effects)
  }

  #arrive(item: Item, effects: Effects): void {
    const stage = stageOf(item)
    stage.counters.in++
    stage.queued++
    this.#startWaiting(item.line, item.stage, effects)
  }

  /** Starts a stage's waiting items in order, up to its concurrency. */
  #startWaiting(line: StageChain, index: number, effects: Effects): void {
    if (line !== this.#lines[0]) return
    const stage = line.stages[index]!
    if (stage.due.size > 0) this.#startRetries(stage, effects)
    if (stage.isolated || stage.due.size > 0) return
    while (stage.running < stage.plan.concurrency && stage.next < this.#next) {
      const item = this.#items.get(stage.next)
      if (item !== undefined && item.line !== line) return
      // Skip items that have left or were dropped upstream.
      if (item === undefined || item.state === 'dropped') {
        stage.next++
        continue
      }
      if (item.stage !== index || item.state !== 'waiting') return
      stage.next++
      stage.queued--
      stage.running++
      this.#call(item, stage, effects)
    }
  }

  /** An item that one more crash would mark as poison runs alone, so that another item cannot cause that crash. */
  #startRetries(stage: Stage, effects: Effects): void {
    for (const item of stage.due) {
      const suspect = item.charges?.isSuspect(stage.plan.maxCrashes) === true
      if (stage.isolated || (suspect && stage.calls > 0)) return
      stage.due.delete(item)
      stage.isolated = suspect
      stage.counters.retried++
      this.#call(item, stage, effects)
    }
  }

  #call(item: Item, stage: Stage, effects: Effects): void {
    stage.calls++
    item.state = 'running'
    item.attempts++
    const { sequence, attempts: attempt, value, charges } = item
    const established = stage.counters.out > 0
    effects.push({ kind: 'call', sequence, attempt, stage: stage.plan, value, charges, established })
  }

  #succeeded(item: Item | undefined, value: unknown, effects: Effects): void {
    if (item === undefined) return
    const { line, stage: index } = item
    const stage = stageOf(item)
    stage.counters.out++
    leaveStage(item)
    item.value = value
    item.charges = undefined
    item.attempts = 0
    item.stage++
    if (item.stage < line.stages.length) {
      item.state = 'waiting'
      this.#arrive(item, effects)
    } else {
      item.state = 'finished'
      line.unfinished--
      this.#leave(effects)
      this.#shiftLines(effects)
    }
    this.#startWaiting(line, index, effects)
  }

  #failed(item: Item | undefined, failure: PipelineInput & { kind: 'failed' }, now: number, effects: Effects): void {
    if (item === undefined) return
    const { error } = failure
    const { plan, counters } = stageOf(item)
    const { sequence, attempts } = item
    counters.failed++
    const delay = this.#charge((item.charges ??= new Charges()), plan, failure, now)
    const poison = delay === 'poison'
    if (typeof delay === 'number') {
      endCall(stageOf(item))
      item.state = 'pausing'
      effects.push({ kind: 'set-timer', sequence, delay })
      this.#startWaiting(item.line, item.stage, effects)
      return
    }
    const loss: Loss = { sequence, stage: plan, item: item.original, input: item.value, error, attempts }
    if (poison) this.#clearSuspicion(item.stage)
    if (poison && plan.onError !== 'dead-letter') {
      counters.deadLettered++
      effects.push({ kind: 'poisoned', loss })
    }
    if (plan.onError === 'skip' || plan.onError === 'dead-letter') {
      const skip = plan.onError === 'skip'
      counters[skip ? 'skipped' : 'deadLettered']++
      effects.push({ kind: skip ? 'skipped' : 'dead-lettered', loss })
      this.#drop([item], effects, item)
    } else {
      const items = this.#unreported().filter(
        ({ submitter }) => plan.onError === 'stop' || submitter === item.submitter
      )
      this.#drop(items, effects, item)
      effects.push({ kind: 'stopped', loss, unfinished: items.map((each) => each.sequence) })
    }
  }

  /** Returns the delay before the next attempt, or why there is none. */
  #charge(
    charges: Charges,
    plan: StagePlan,
    failure: PipelineInput & { kind: 'failed' },
    now: number
  ): number | Verdict {
    const { error, outcome = 'failed', ranMs = 0, isPoolFailing = false } = failure
    const { retries: maxRetries, maxCrashes, repeatable = true } = plan
    const policy: RetryPolicy = { ...plan, strategy: 'exponential', maxRetries, hasFullJitter: true }
    if (outcome === 'failed')
      return (
        charges.fail({ ...failure, advice: adviceOf(error), ranMs, isPoolFailing }, policy, now, this.#random) ??
        'exhausted'
      )
    const verdict = charges.judge(outcome, failure.worker, now, { maxRetries, maxCrashes, durable: false, repeatable })
    // Only the item's own failures lengthen its delay.
    return verdict === 'wait' || verdict === 'retry'
      ? failureDelay(policy, verdict === 'retry' ? charges.retries : 1, this.#random)
      : verdict
  }

  /** A poison item explains the crashes that the other items of its stage were charged with. */
  #clearSuspicion(stage: number): void {
    for (const item of this.#items.values()) if (item.stage === stage) item.charges?.clearCrashes()
  }

  /** An item that is no longer a suspect need not keep its stage to itself. */
  #endIsolation(item: Item | undefined, effects: Effects): void {
    if (item?.state !== 'running') return
    const stage = stageOf(item)
    if (!stage.isolated || item.charges?.isSuspect(stage.plan.maxCrashes)) return
    stage.isolated = false
    this.#startWaiting(item.line, item.stage, effects)
  }

  #retry(item: Item | undefined, effects: Effects): void {
    if (item?.state !== 'pausing') return
    stageOf(item).due.add(item)
    this.#startWaiting(item.line, item.stage, effects)
  }

  /** Drops items in any state and unblocks those behind them. The call of the `failed` item has ended already. */
  #drop(items: readonly Item[], effects: Effects, failed?: Item): void {
    for (const item of items) {
      if (item !== failed) recall(item, effects)
      if (item.state !== 'finished') item.line.unfinished--
      leaveStage(item)
      item.state = 'dropped'
    }
    this.#leave(effects)
    this.#shiftLines(effects)
    const [line] = this.#lines
    for (const index of line.stages.keys()) this.#startWaiting(line, index, effects)
  }

  /** Emits the completed items at the head, in order. */
  #leave(effects: Effects): void {
    for (;;) {
      const item = this.#items.get(this.#head)
      if (item === undefined || (item.state !== 'finished' && item.state !== 'dropped')) return
      this.#items.delete(this.#head++)
      if (item.state === 'dropped') this.#held--
      else effects.push({ kind: 'result', sequence: item.sequence, value: item.value })
    }
  }

  /** Retires drained chains and starts the next one. */
  #shiftLines(effects: Effects): void {
    while (this.#lines.length > 1 && this.#lines[0].unfinished === 0) {
      this.#lines.shift()
      if (this.#lines.length === 1) effects.push({ kind: 'reconfigured' })
      this.#startWaiting(this.#lines[0], 0, effects)
    }
  }
}

function stageOf(item: Item): Stage {
  return item.line.stages[item.stage]!
}

function recall(item: Item, effects: Effects): void {
  if (item.state === 'running') effects.push({ kind: 'cancel', sequence: item.sequence })
  if (item.state === 'pausing') effects.push({ kind: 'cancel-timer', sequence: item.sequence })
}

function endCall(stage: Stage): void {
  stage.calls--
  stage.isolated = false
}

function leaveStage(item: Item): void {
  if (item.state === 'running') endCall(stageOf(item))
  if (item.state === 'pausing') stageOf(item).due.delete(item)
  if (item.state === 'waiting') stageOf(item).queued--
  if (item.state === 'running' || item.state === 'pausing') stageOf(item).running--
}
