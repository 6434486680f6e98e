/** The runtime state of pipeline items, stages and batches. */

import { RemovableQueue } from '../../base/core/collections/removable-queue.ts'
import type { Charges } from '../../delivery/core/failure-policy.ts'
import type { StageCounters, StagePlan, StageStatus } from './types.ts'

/** `pausing` is the wait for a retry or for a failing pool. A `finished` item waits for the earlier items of its batch. */
export type ItemState = 'waiting' | 'running' | 'pausing' | 'finished'

export interface Item {
  readonly sequence: number
  readonly line: StageChain
  readonly batch: Batch
  /** Its batch's progress at each stage of `line`. */
  readonly cursors: Cursor[]
  /** The value that entered the pipeline. */
  readonly original: unknown
  /** The current stage's input, or the final result. */
  value: unknown
  /** Index into `line.stages`. */
  stage: number
  state: ItemState
  /** It is in its stage's `ready` queue. */
  isReady: boolean
  /** It has left the pipeline without a result. */
  gone: boolean
  /** Attempts made at this stage. */
  attempts: number
  /** What its attempts at this stage have cost. Undefined until one fails. */
  charges: Charges | undefined
  previous: Item | undefined
  next: Item | undefined
}

/** The items of one caller, as a linked list in entry order. They keep their order, and they fail together. */
export interface Batch {
  /** Undefined for a single item. */
  readonly id: number | undefined
  first: Item | undefined
  last: Item | undefined
}

/** The progress of one batch at one stage. */
export interface Cursor {
  /** The batch's next item to start the stage. It may still be at an earlier stage. */
  next: Item | undefined
  /** Items that are running or pausing. At most `plan.concurrency`, so that a retry is not overtaken. */
  started: number
}

export interface Stage {
  readonly plan: StagePlan
  readonly counters: StageCounters
  /** The items that need only a free slot. A batch has at most one new item here, so batches are served round robin. */
  readonly ready: RemovableQueue<Item>
  /** Items that are running or pausing. */
  running: number
  queued: number
  /** Calls in flight. At most `plan.concurrency`. */
  calls: number
  /** True while a suspected poison item has the stage to itself. */
  isolated: boolean
}

/** The stages of one configuration. */
export interface StageChain {
  readonly stages: Stage[]
  /** Items that are neither finished nor gone. */
  unfinished: number
}

export function createStageChain(plans: readonly StagePlan[], before: StageChain | undefined): StageChain {
  const stages = plans.map((plan): Stage => {
    const same = before?.stages.find((stage) => stage.plan.name === plan.name)
    return {
      plan,
      counters: same?.counters ?? { in: 0, out: 0, failed: 0, retried: 0, skipped: 0, deadLettered: 0 },
      ready: new RemovableQueue(),
      running: 0,
      queued: 0,
      calls: 0,
      isolated: false
    }
  })
  return { stages, unfinished: 0 }
}

export function statusOf(stage: Stage): StageStatus {
  const { plan, counters, queued, running } = stage
  return { name: plan.name, agent: plan.agent, ...counters, queued, running }
}

/** Adds a new item to the end of a batch. */
export function append(batch: Batch, line: StageChain, sequence: number, value: unknown): Item {
  const { last } = batch
  const cursors = last?.line === line ? last.cursors : line.stages.map(createCursor)
  const item: Item = {
    sequence,
    line,
    batch,
    cursors,
    original: value,
    value,
    stage: 0,
    state: 'waiting',
    isReady: false,
    gone: false,
    attempts: 0,
    charges: undefined,
    previous: last,
    next: undefined
  }
  if (last === undefined) batch.first = item
  else last.next = item
  batch.last = item
  for (const cursor of cursors) cursor.next ??= item
  return item
}

function createCursor(): Cursor {
  return { next: undefined, started: 0 }
}

export function unlink(item: Item): void {
  const { batch, previous, next } = item
  // A dead item in the old generation would keep all later ones alive until a full collection.
  item.previous = item.next = undefined
  if (previous === undefined) batch.first = next
  else previous.next = next
  if (next === undefined) batch.last = previous
  else next.previous = previous
}

/** Moves a cursor past an item. Items that entered after a reconfiguration have their own cursors. */
export function advance(cursor: Cursor, { next, line }: Item): void {
  cursor.next = next?.line === line ? next : undefined
}

export function itemsOf({ first }: Batch): Item[] {
  const items: Item[] = []
  for (let item = first; item !== undefined; item = item.next) items.push(item)
  return items
}
