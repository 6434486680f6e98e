/** The pipeline state machine: item order, stage concurrency and retries. */

import { adviceOf } from '../../../protocols/errors.ts'
import type { Machine, Random, Sink } from '../../base/core/machine.ts'
import { failureDelay, type RetryPolicy } from '../../base/core/retry.ts'
import { Charges, type Verdict } from '../../delivery/core/failure-policy.ts'
import {
  advance,
  append,
  type Batch,
  createStageChain,
  type Item,
  itemsOf,
  type Stage,
  type StageChain,
  statusOf,
  unlink
} from './stage.ts'
import type { Loss, PipelineEffect, PipelineInput, StagePlan, StageStatus } from './types.ts'

export interface PipelineMachineOptions {
  stages: readonly StagePlan[]
  random: Random
}

type Effects = Sink<PipelineEffect>

/**
 * The items of a batch start each stage and leave in the order in which they entered. Batches share only the slots of
 * the stages, and an item holds a slot only during a call. So a batch never waits for the order or the retries of another.
 *
 * Reconfiguration creates a new chain of stages, which starts when the previous chain has finished. An agent in both
 * chains therefore sees items in order and within its concurrency.
 */
export class PipelineMachine implements Machine<PipelineInput, PipelineEffect> {
  readonly #random: Random
  /** The items in the pipeline, by sequence number. */
  readonly #items = new Map<number, Item>()
  /** The batches that have an id and an item in the pipeline. */
  readonly #batches = new Map<number, Batch>()
  /** The first chain is running, and the last accepts new items. */
  #lines: [StageChain, ...StageChain[]]
  #next = 0

  constructor(options: PipelineMachineOptions) {
    this.#random = options.random
    this.#lines = [createStageChain(options.stages, undefined)]
  }

  get nextSequence(): number {
    return this.#next
  }

  get inFlight(): number {
    return this.#items.size
  }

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
    return [...this.#items.keys()]
  }

  /** The number of items that wait for the stage at which this one is pausing. */
  queuedAt(sequence: number): number {
    const item = this.#items.get(sequence)
    return item?.state === 'pausing' ? stageOf(item).queued : 0
  }

  handle(input: PipelineInput, now: number, effects: Effects): void {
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
      case 'held':
        this.#held(this.#running(input), effects)
        break
      case 'acquitted':
        this.#endIsolation(this.#items.get(input.sequence), effects)
        break
      case 'timer':
        this.#retry(this.#items.get(input.sequence), effects)
        break
      case 'withdraw': {
        const item = this.#items.get(input.sequence)
        if (item !== undefined) this.#drop([item], effects)
        break
      }
      case 'reconfigure':
        this.#lines.push(createStageChain(input.stages, this.#lines.at(-1)))
        this.#shiftLines(effects)
        break
      case 'abort':
        this.#drop([...this.#items.values()], effects)
    }
    if (!idle && this.idle) effects.push({ kind: 'idle' })
  }

  /** Returns the item only if `attempt` is current, because cancelled attempts may still reply. */
  #running({ sequence, attempt }: { sequence: number; attempt: number }): Item | undefined {
    const item = this.#items.get(sequence)
    return item?.state === 'running' && item.attempts === attempt ? item : undefined
  }

  #enter({ value, batch: id }: PipelineInput & { kind: 'enter' }, effects: Effects): void {
    const line = this.#lines.at(-1)!
    const item = append(this.#batchOf(id), line, this.#next++, value)
    this.#items.set(item.sequence, item)
    line.unfinished++
    this.#arrive(item, effects)
  }

  #batchOf(id: number | undefined): Batch {
    let batch = id === undefined ? undefined : this.#batches.get(id)
    if (batch !== undefined) return batch
    batch = { id, first: undefined, last: undefined }
    if (id !== undefined) this.#batches.set(id, batch)
    return batch
  }

  #arrive(item: Item, effects: Effects): void {
    const stage = stageOf(item)
    stage.counters.in++
    stage.queued++
    offerNext(item, item.stage)
    this.#startReady(item.line, item.stage, effects)
  }

  /** Fills a stage's free slots from its `ready` queue. */
  #startReady(line: StageChain, index: number, effects: Effects): void {
    if (line !== this.#lines[0]) return
    const stage = line.stages[index]!
    while (stage.calls < stage.plan.concurrency && !stage.isolated) {
      const item = stage.ready.peek()
      if (item === undefined) return
      // An item that one more crash would mark as poison runs alone, so that another item cannot cause that crash.
      const isSuspect = item.charges?.isSuspect(stage.plan.maxCrashes) === true
      if (isSuspect && stage.calls > 0) return
      stage.isolated = isSuspect
      stage.ready.shift()
      item.isReady = false
      if (item.state === 'waiting') enterStage(item)
      else if (item.attempts > 0) stage.counters.retried++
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
    offerNext(item, index)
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
      this.#emitResults(item.batch, effects)
      this.#shiftLines(effects)
    }
    this.#startReady(line, index, effects)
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
      effects.push({ kind: 'set-timer', sequence, delay })
      this.#pause(item, effects)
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
      const items = itemsOf(item.batch)
      this.#drop(items, effects, item)
      effects.push({ kind: 'stopped', loss, unfinished: items.map((each) => each.sequence) })
    }
  }

  /** The call was not made, so it is no attempt. */
  #held(item: Item | undefined, effects: Effects): void {
    if (item === undefined) return
    if (--item.attempts > 0) stageOf(item).counters.retried--
    this.#pause(item, effects)
  }

  /** Frees the item's slot for other batches. Within its own batch it keeps its place. */
  #pause(item: Item, effects: Effects): void {
    endCall(stageOf(item))
    item.state = 'pausing'
    this.#startReady(item.line, item.stage, effects)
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
    this.#startReady(item.line, item.stage, effects)
  }

  #retry(item: Item | undefined, effects: Effects): void {
    if (item?.state !== 'pausing') return
    makeReady(item)
    this.#startReady(item.line, item.stage, effects)
  }

  /** Drops items in any state and unblocks those behind them. The call of the `failed` item has ended already. */
  #drop(items: readonly Item[], effects: Effects, failed?: Item): void {
    for (const item of items) {
      if (item !== failed) recall(item, effects)
      if (item.state !== 'finished') item.line.unfinished--
      leaveStage(item)
      item.gone = true
      if (item.isReady) stageOf(item).ready.forget()
      for (const cursor of item.cursors) if (cursor.next === item) advance(cursor, item)
      this.#remove(item)
    }
    for (const item of items) {
      this.#emitResults(item.batch, effects)
      for (const index of item.cursors.keys()) offerNext(item, index)
    }
    this.#shiftLines(effects)
    const [line] = this.#lines
    for (const index of line.stages.keys()) this.#startReady(line, index, effects)
  }

  /** Emits the finished items at the head of a batch, in order. */
  #emitResults(batch: Batch, effects: Effects): void {
    for (let item = batch.first; item?.state === 'finished'; item = batch.first) {
      this.#remove(item)
      effects.push({ kind: 'result', sequence: item.sequence, value: item.value })
    }
  }

  #remove(item: Item): void {
    const { batch } = item
    this.#items.delete(item.sequence)
    unlink(item)
    if (batch.first === undefined && batch.id !== undefined) this.#batches.delete(batch.id)
  }

  /** Retires drained chains and starts the next one. */
  #shiftLines(effects: Effects): void {
    while (this.#lines.length > 1 && this.#lines[0].unfinished === 0) {
      this.#lines.shift()
      if (this.#lines.length === 1) effects.push({ kind: 'reconfigured' })
      this.#startReady(this.#lines[0], 0, effects)
    }
  }
}

function stageOf(item: Item): Stage {
  return item.line.stages[item.stage]!
}

/** Queues the next item of `item`'s batch for a slot of a stage, if it has arrived there and the batch may start another. */
function offerNext({ cursors, line }: Item, index: number): void {
  const { next, started } = cursors[index]!
  if (next?.stage === index && started < line.stages[index]!.plan.concurrency) makeReady(next)
}

function makeReady(item: Item): void {
  if (item.isReady) return
  item.isReady = true
  stageOf(item).ready.push(item)
}

function recall(item: Item, effects: Effects): void {
  if (item.state === 'running') effects.push({ kind: 'cancel', sequence: item.sequence })
  if (item.state === 'pausing' && !item.isReady) effects.push({ kind: 'cancel-timer', sequence: item.sequence })
}

function endCall(stage: Stage): void {
  stage.calls--
  stage.isolated = false
}

function enterStage(item: Item): void {
  const stage = stageOf(item)
  const cursor = item.cursors[item.stage]!
  stage.queued--
  stage.running++
  cursor.started++
  advance(cursor, item)
  offerNext(item, item.stage)
}

function leaveStage(item: Item): void {
  if (item.state === 'finished') return
  const stage = stageOf(item)
  if (item.state === 'running') endCall(stage)
  if (item.state === 'waiting') stage.queued--
  else {
    stage.running--
    item.cursors[item.stage]!.started--
  }
}
