/**
 * The failure policy: what the end of an attempt costs an item, and what happens next. Messages, requests, pipeline items
 * and queue group publications all use it, so that only an item's own failures count against it.
 */

import { type ErrorCode, isQuestion, type RetryAdvice, wasThrown } from '../../../protocols/errors.ts'
import type { RunState } from '../../../protocols/jobs/messages.ts'
import type { Random } from '../../base/core/machine.ts'
import {
  effectivePolicy,
  failureDelay,
  MAX_RETRY_AFTER,
  PROVIDER_RETRY_BASE,
  type RetryPolicy,
  transientDelay
} from '../../base/core/retry.ts'

/** How an attempt ended, if it did not succeed. */
export type Outcome =
  /** No handler ran: there was no worker, no capacity or no handler for the type. */
  | 'not-started'
  /** The worker turned the item away to protect itself. Only a durable item waits for it to recover. */
  | 'shed'
  /** The handler asked to run the item later. */
  | 'postponed'
  /** The worker stopped gracefully while the handler ran. */
  | 'interrupted'
  /** Contact was lost before the worker reported a start. */
  | 'disconnected'
  /** Contact was lost on a path without start reports, such as a datagram or a gateway, so a crash cannot be ruled out. */
  | 'unreported'
  /** The handler threw, asked for a retry or exceeded its time limit. */
  | 'failed'
  /** The worker was lost while the handler ran. */
  | 'crashed'
  /** The worker was lost before its report of a start was due. The item may have killed it at once, or never started. */
  | 'unconfirmed'
  /** No retry can succeed. */
  | 'refused'
  /** No retry can succeed, and the fault lies in the call itself. */
  | 'invalid'

/**
 * Where an item goes after an answer that proves that no handler has run. Messages and requests take a detour at once and
 * for free. The outcome applies only when no such destination is left.
 */
export type Detour =
  /** The worker is busy. The item waits in its pool's backlog until a worker offers a slot. */
  | 'offer'
  /** The node no longer hosts the agent. */
  | 'other-instance'
  /** The node has no handler for the type. */
  | 'other-handler'
  /** The node is full. */
  | 'other-node'
  /** The instance's contract rejects the data. During a deployment, another instance may accept it. */
  | 'other-contract'

/** What happens to the item. After `wait` it runs when a worker can take it, and after `retry` when a delay has passed. */
export type Verdict = 'wait' | 'retry' | 'exhausted' | 'poison' | 'fail'

export interface FailureLimits {
  readonly maxRetries: number
  readonly maxCrashes: number
  /** A durable item is bounded by its lifetime, so it outlasts every setback that is not its own. */
  readonly durable: boolean
  /** False if an item that may have started must not start again. */
  readonly repeatable: boolean
}

/** A run whose outcome is `failed`. Times are in ms. */
export interface Failure {
  readonly advice: RetryAdvice | undefined
  readonly worker?: string | undefined
  /** The delay that the handler has asked for with `nak()`. */
  readonly delay?: number | undefined
  readonly ranMs: number
  /** Until the item expires. */
  readonly leftMs?: number | undefined
  /** False if a caller waits for the item, which then outlasts an outage only if that caller has set `retryFor`. */
  readonly isDurable?: boolean | undefined
  readonly isPoolFailing: boolean
  /** Called if the item has no retry left. Returns whether other items pay for the failure. */
  borrow?(): boolean
}

/** The transient errors of an item since its last progress. `spentMs` counts until `dueAt`, the end of the last delay. */
export type Outage = readonly [errors: number, spentMs: number, dueAt: number]

/** How long an item that is not durable waits while no worker can take it, in ms. */
export const STALL_LIMIT_MS = 60_000
/** How long a durable message waits while the agent has instances and none has ever handled its type, in ms. */
export const NO_HANDLER_GRACE_MS = 300_000
/** How long an exactly-once replicated job waits for the worker that has its data folder while others run, in ms. */
export const LOST_FOLDER_GRACE_MS = 600_000
/** The losses of contact that an item that is not durable survives for free. Each may have wasted a run. */
export const MAX_FREE_LOSSES = 16
/** The transient errors that cost no retry although they were paid for. With the retries, they outlast two minutes. */
const MAX_PAID_FAILURES = 5
/** A block of the event loop that an item has caused weighs as much as this many during which it merely ran. */
const CAUSED_BLOCK = 3
/** Bounds the memory of an item with a high retry limit. */
const MAX_REMEMBERED_FAILURES = 32

type Setback = readonly [code: ErrorCode, outcome: Outcome, detour?: Detour]

/** The codes that the mesh itself answers with. Any other code, and any error that a handler threw, is a failure. */
const SETBACKS: readonly Setback[] = [
  ['ERR_RETURNED', 'not-started', 'offer'],
  ['ERR_NO_RESPONDERS', 'not-started', 'other-instance'],
  ['ERR_NO_HANDLER', 'not-started', 'other-handler'],
  ['ERR_CIRCUIT_OPEN', 'not-started'],
  ['ERR_PEER_UNREACHABLE', 'not-started'],
  ['ERR_BACKPRESSURE', 'not-started', 'other-node'],
  ['ERR_LIMIT', 'not-started'],
  ['ERR_NO_QUORUM', 'not-started'],
  ['ERR_NO_CONSENSUS', 'not-started'],
  ['ERR_VOIDED', 'not-started'],
  ['ERR_QUEUE_FULL', 'shed', 'other-node'],
  ['ERR_OVERLOADED', 'shed', 'other-node'],
  ['ERR_STORAGE', 'shed'],
  ['ERR_POSTPONED', 'postponed'],
  ['ERR_INTERRUPTED', 'interrupted'],
  ['ERR_STOPPED', 'interrupted'],
  // A node that forwarded the item has lost contact with the next one.
  ['ERR_LINK_CLOSED', 'unreported'],
  ['ERR_WORKER_LOST', 'crashed'],
  ['ERR_TERMINATED', 'refused'],
  ['ERR_POISON', 'refused'],
  ['ERR_VALIDATION', 'refused', 'other-contract'],
  ['ERR_FENCED', 'refused'],
  ['ERR_MESSAGE_TOO_LARGE', 'invalid'],
  ['ERR_UNREPRESENTABLE', 'invalid'],
  ['ERR_INVALID_MESSAGE', 'invalid'],
  ['ERR_UNSUPPORTED', 'invalid'],
  ['ERR_CONFIG', 'invalid'],
  ['ERR_FORBIDDEN', 'invalid'],
  ['ERR_UNTRUSTED', 'invalid']
]
const SETBACK_BY_CODE: ReadonlyMap<string, Setback> = new Map(SETBACKS.map((setback) => [setback[0], setback]))

const OUTCOME_OF_LOSS: Readonly<Record<RunState, Outcome>> = {
  unsent: 'not-started',
  queued: 'not-started',
  sent: 'disconnected',
  unreported: 'unreported',
  running: 'crashed',
  stopped: 'interrupted'
}

export function codeOf(error: unknown): string {
  return (error as { code?: string }).code ?? 'ERR_HANDLER'
}

function setbackOf(error: unknown): Setback | undefined {
  return wasThrown(error) ? undefined : SETBACK_BY_CODE.get(codeOf(error))
}

/** The outcome of an attempt that the worker, or this node, ended with an error. */
export function outcomeOfError(error: unknown): Outcome {
  return setbackOf(error)?.[1] ?? 'failed'
}

/** Undefined if the error gives no reason to try elsewhere before its outcome is charged. */
export function detourOf(error: unknown): Detour | undefined {
  return setbackOf(error)?.[2]
}

/** The outcome of an attempt that ended without an answer. */
export function outcomeOfLoss(run: RunState): Outcome {
  return OUTCOME_OF_LOSS[run]
}

/** Whether an answer counts against the health of the worker's handler. */
export function isWorkerFault(error: unknown): boolean {
  return outcomeOfError(error) === 'failed' && !isQuestion(error) && codeOf(error) !== 'ERR_TTL'
}

/**
 * Whether an answer proves that this copy of a message took no effect and never will. A failed write may still have
 * reached the disk, and a handler that has timed out may still be running.
 */
export function isConfirmedUnhandled(error: unknown): boolean {
  if (wasThrown(error)) return true
  return !['ERR_STORAGE', 'ERR_CORRUPT', 'ERR_TIMEOUT', 'ERR_LINK_CLOSED', 'ERR_WORKER_LOST'].includes(codeOf(error))
}

/** The ledger of one item. A worker is identified by any string that the caller uses consistently. */
export class Charges {
  /** Attempts that count against `maxRetries`. */
  retries: number
  crashes: number
  /** The weight of the attempts that were lost because the worker's event loop was blocked. */
  blocks = 0
  /** The workers whose handler failed the item, once for each failure. A retry goes to another worker if there is one. */
  failedOn: readonly string[] = []
  /**
   * The worker of the last failure, if that does not show a fault of the worker. The next attempt prefers another one,
   * but not one in `failedOn`: that worker may be broken, and would use up the retries during an outage.
   */
  lastOn: string | undefined
  /** The handler's `maxRetries`, if it replaces the sender's default. */
  maxRetries: number | undefined
  /** The most stored values that a failed attempt has reached. Steps with new names in each attempt do not raise it. */
  steps = 0
  outage: Outage | undefined
  /** The transient errors since the last progress that were paid for. */
  paid = 0
  /** When each worker was lost. A worker counts once, so a connection that keeps breaking is not a series of crashes. */
  #crashedOn: Map<string, number> | undefined
  /**
   * When each worker was lost without a confirmed start. These losses are not added to `crashes`: an item that kills its
   * workers does so either before or after they report the start, so only one of the two counts is its own.
   */
  #unconfirmedOn: Map<string, number> | undefined
  #losses = 0

  constructor(retries = 0, crashes = 0) {
    this.retries = retries
    this.crashes = crashes
  }

  /** Charges the outcome of an attempt and decides what follows. `worker` is undefined if it has no identity. */
  judge(outcome: Outcome, worker: string | undefined, now: number, limits: FailureLimits): Verdict {
    switch (outcome) {
      case 'not-started':
      case 'postponed':
        return 'wait'
      case 'refused':
      case 'invalid':
        return 'fail'
      case 'shed':
      case 'unreported':
        return limits.durable ? 'wait' : this.#chargeRetry(limits)
      case 'interrupted':
        return limits.repeatable ? 'wait' : 'exhausted'
      case 'disconnected':
        return this.#chargeLoss(limits)
      case 'crashed':
      case 'unconfirmed':
        if (outcome === 'crashed' || worker === undefined) this.#chargeCrash(worker, now)
        else (this.#unconfirmedOn ??= new Map()).set(worker, now)
        return this.isPoison(limits.maxCrashes) ? 'poison' : this.#chargeLoss(limits)
      case 'failed':
        if (worker !== undefined) this.avoid(worker)
        return this.#chargeRetry(limits)
    }
  }

  /** Charges a failure of the handler. Returns the delay before the next attempt, or undefined if no retry is left. */
  fail(failure: Failure, sent: RetryPolicy, now: number, random: Random): number | undefined {
    const { advice = {}, worker, delay, leftMs = Number.POSITIVE_INFINITY } = failure
    const policy = effectivePolicy(sent, advice, failure.isDurable)
    const { retryFor, maxRetries } = policy
    const { steps = 0, retryAfter = 0 } = advice
    const hasAdvanced = steps > this.steps && Boolean(retryFor)
    // The ordinary retries are a better chance than a delay that would outlast the item.
    const mayWait = retryFor !== 0 && retryAfter < leftMs
    const least = mayWait ? retryAfter : 0
    this.maxRetries = maxRetries === sent.maxRetries ? undefined : maxRetries
    this.steps = Math.max(this.steps, steps)
    if (hasAdvanced) {
      this.failedOn = this.failedOn.filter((other) => other !== worker)
      this.retries = this.paid = 0
      this.outage = undefined
    }
    const isTransient = advice.transient === true && mayWait && !(advice.paid && ++this.paid > MAX_PAID_FAILURES)
    const wait = isTransient ? this.#waitOut(failure, policy, least, now, random) : undefined
    this.lastOn = wait !== undefined || hasAdvanced ? worker : this.outage && this.lastOn
    if (wait !== undefined) return wait
    if (worker !== undefined && !hasAdvanced) this.avoid(worker)
    if ((this.retries < maxRetries || !failure.borrow?.()) && ++this.retries > maxRetries) return undefined
    if (delay !== undefined && delay >= 0) return Math.min(delay, MAX_RETRY_AFTER)
    // During an outage, a broken worker must not use up the retries in the seconds in which a healthy one restarts.
    const paced = this.outage && !isTransient ? transientDelay(policy, this.outage[0] + this.retries, random) : 0
    return Math.max(least, Math.min(paced, leftMs / 2), failureDelay(policy, Math.max(1, this.retries), random))
  }

  /**
   * Returns the delay after a transient error, or undefined once such errors cost retries. Time in a queue or a pause
   * does not count towards `retryFor`, unless the pool was failing.
   */
  #waitOut(failure: Failure, policy: RetryPolicy, least: number, now: number, random: Random): number | undefined {
    const { ranMs, isPoolFailing, leftMs = Number.POSITIVE_INFINITY } = failure
    const [errors, before, dueAt] = this.outage ?? [0, 0, now]
    // A delay that was ended early counts only as far as it has passed.
    const spentMs = Math.max(0, before + Math.min(now - dueAt, isPoolFailing ? Number.POSITIVE_INFINITY : ranMs))
    const rest = (policy.retryFor ?? 0) - spentMs
    if (rest <= 0 || leftMs <= 2 * PROVIDER_RETRY_BASE) return undefined
    const wait = Math.max(least, Math.min(transientDelay(policy, errors + 1, random), rest, leftMs / 2))
    this.outage = [errors + 1, Math.ceil(spentMs + wait), Math.ceil(now + wait)]
    return wait
  }

  /** A handler that asks for a delay is polling, not failing. A worker that merely restarts an attempt asks for none. */
  postponed(delay: number | undefined): void {
    if (!delay) return
    this.outage = undefined
    this.paid = 0
  }

  /** Sends later attempts to another worker, if there is one. */
  avoid(worker: string): void {
    this.failedOn = [...this.failedOn.slice(1 - MAX_REMEMBERED_FAILURES), worker]
  }

  /** Whether the next failure that costs a retry is the last. `maxRetries` is the sender's. */
  isLast(maxRetries: number): boolean {
    return this.retries >= (this.maxRetries ?? maxRetries)
  }

  /** Gives the item the retries of a new one. */
  restore(): void {
    this.retries = this.steps = this.paid = 0
    this.outage = undefined
    this.clearCrashes()
  }

  /** Takes back the crashes of the workers that turned out to be alive. Only the connection to them had failed. */
  acquit(survived: (worker: string, lostAt: number) => boolean): void {
    for (const [worker, lostAt] of this.#crashedOn ?? []) {
      if (!survived(worker, lostAt)) continue
      this.#crashedOn!.delete(worker)
      this.crashes--
    }
    for (const [worker, lostAt] of this.#unconfirmedOn ?? []) {
      if (survived(worker, lostAt)) this.#unconfirmedOn!.delete(worker)
    }
  }

  /** Takes back every crash, because another item has been found to cause them. */
  clearCrashes(): void {
    this.crashes = this.blocks = 0
    this.#crashedOn = this.#unconfirmedOn = undefined
  }

  /** Unlike a crash, a block is never taken back, because the worker itself has reported it. */
  chargeBlock(isCause: boolean): void {
    this.blocks += isCause ? CAUSED_BLOCK : 1
  }

  blocksWorkers(maxCrashes: number): boolean {
    return this.blocks >= CAUSED_BLOCK * maxCrashes
  }

  isPoison(maxCrashes: number): boolean {
    return this.#workersLost >= maxCrashes
  }

  /**
   * Whether the item must run alone, so that the deciding crash is not another item's. Isolating it after the first crash
   * would serialise every item of a worker that was merely killed.
   */
  isSuspect(maxCrashes: number): boolean {
    return this.blocks > 1 || (this.#workersLost > 0 && this.#workersLost >= maxCrashes - 1)
  }

  get #workersLost(): number {
    return Math.max(this.crashes, this.#unconfirmedOn?.size ?? 0)
  }

  #chargeRetry({ maxRetries }: FailureLimits): Verdict {
    return ++this.retries > (this.maxRetries ?? maxRetries) ? 'exhausted' : 'retry'
  }

  #chargeLoss(limits: FailureLimits): Verdict {
    if (!limits.repeatable) return 'exhausted'
    return limits.durable || ++this.#losses <= Math.max(MAX_FREE_LOSSES, limits.maxCrashes)
      ? 'wait'
      : this.#chargeRetry(limits)
  }

  #chargeCrash(worker: string | undefined, now: number): void {
    if (worker === undefined || !this.#crashedOn?.has(worker)) this.crashes++
    if (worker !== undefined) (this.#crashedOn ??= new Map()).set(worker, now)
  }
}
