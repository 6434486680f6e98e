/** Records which run of a handler waits for which sends, requests, streams and replicated jobs. */

import { handled } from '../../base/deadline.ts'
import type { AgentCallOptions } from '../../delivery/requests/outgoing-request.ts'
import { NO_OVERRIDES, type SendOverrides } from '../../delivery/sender/sends/send-policy.ts'
import type { Template } from '../../messaging/options/templates.ts'
import type { Draft, MessageOverrides } from '../../messaging/outgoing/message-builder.ts'
import { type ReceiptLog, StoredReceipt } from '../../messaging/outgoing/receipt.ts'
import { currentRun, type Handling } from '../../messaging/trace-context.ts'
import type { Receipt } from '../../messaging/types.ts'
import type { AgentNode, AwaitedJob, JobWaits } from '../agent-port.ts'
import type { RunOwner } from '../work-item.ts'
import { type Interest, isPending, watch } from './watched-promise.ts'

/** Sends that are watched between two calls of `refill`, separately for fast handlers and for all others. */
const WATCH_BUDGET = 256
const FAST_RUN_MS = 100
/** How long a send must have been pending before it counts as a wait. */
const MIN_WAIT_MS = 2_000
/** The same for a send that is not watched, and so may not be awaited. */
const MIN_UNWATCHED_WAIT_MS = 6_000

interface BaseWait {
  readonly agent: string
  /** When a check first saw the pending wait, in monotonic ms. */
  since: number | undefined
  /** Set if the wait is not watched. */
  result: Promise<unknown> | undefined
  /** Resolves `send()` before its outcome. Set while that is possible. */
  resolveEarly: (() => void) | undefined
}

/** A send, request or stream that was started in a handler. */
export interface HandlerSend extends BaseWait {
  readonly template: Template
  readonly key: string | undefined
  /** The latest attempt. Undefined until there is one. */
  draft: Draft | undefined
}

/** A handler's wait for the end of a replicated job, or for its next update. */
export interface JobWait extends BaseWait {
  readonly job: AwaitedJob
}

export type HandlerWait = HandlerSend | JobWait

/** The fields that the tracker keeps on a run. They stay undefined in a run that sends nothing. */
export interface SendingRun extends Handling {
  readonly owner: RunOwner | undefined
  /** Its watched sends that are pending. */
  watched: Map<HandlerWait, Interest> | undefined
  /** Its latest send that exceeded the budget. */
  unwatched: HandlerWait | undefined
}

/** Set while the copies of a `to: 'all'` send are started. */
let copies: { readonly interest: Interest; watched: boolean } | undefined

/** Makes the sends that `start` begins count as awaited only if its own result is. */
export function awaitedTogether<T>(start: () => Promise<T>): Promise<T> {
  const group = (copies = { interest: { awaited: false }, watched: false })
  try {
    const result = start()
    return group.watched ? watch(result, group.interest) : result
  } finally {
    copies = undefined
  }
}

/** The sends that the run has awaited for seconds, oldest first. `now` is in monotonic ms. */
export function longWaitsOf(run: SendingRun, now: number): HandlerWait[] {
  const waits: HandlerWait[] = []
  for (const [send, { awaited }] of run.watched ?? []) {
    if (awaited && now - (send.since ??= now) >= MIN_WAIT_MS) waits.push(send)
  }
  const { unwatched } = run
  if (unwatched !== undefined && now - (unwatched.since ??= now) >= MIN_UNWATCHED_WAIT_MS) {
    if (isPending(unwatched.result!)) waits.push(unwatched)
    else run.unwatched = undefined
  }
  return waits
}

/**
 * Watching a promise is too slow for the hot path, so it has a budget. Beyond the budget, a run keeps only its latest
 * send, which is assumed to be awaited. Sends outside handlers are not recorded.
 */
export class SendTracker implements JobWaits {
  readonly #receipts: ReceiptLog
  readonly #onWatch: () => void
  #fastBudget = WATCH_BUDGET
  #slowBudget = WATCH_BUDGET

  /** `onWatch` is called for each watched send. It must see to it that `refill` is called later. */
  constructor(receipts: ReceiptLog, onWatch: () => void) {
    this.#receipts = receipts
    this.#onWatch = onWatch
  }

  refill(): void {
    this.#fastBudget = this.#slowBudget = WATCH_BUDGET
  }

  /** Wraps the operations that wait for another handler. */
  wrap(node: AgentNode): AgentNode {
    return {
      ...node,
      sendReliably: (template, data, overrides) => {
        const run = sendingRun()
        if (run === undefined) return node.sendReliably(template, data, overrides)
        const send = sendOf(template, overrides)
        const receipt = node.sendReliably(template, data, recording(overrides, send))
        return template.durable ? this.#trackSettled(send, receipt) : this.#trackSend(run, send, receipt)
      },
      schedule: (template, data, overrides, when) => {
        if (sendingRun() === undefined) return node.schedule(template, data, overrides, when)
        const send = sendOf(template, overrides)
        return this.#trackSettled(send, node.schedule(template, data, recording(overrides, send), when))
      },
      request: (template, data, options) => {
        const run = sendingRun()
        if (run === undefined) return node.request(template, data, options)
        const send = sendOf(template, options.overrides)
        return this.#track(run, send, node.request(template, data, recordingCall(options, send)))
      },
      stream: (template, data, options) => {
        const run = sendingRun()
        if (run === undefined) return node.stream(template, data, options)
        const send = sendOf(template, options.overrides)
        return this.#trackParts(run, send, node.stream(template, data, recordingCall(options, send)))
      }
    }
  }

  trackResult<T>(job: AwaitedJob, result: Promise<T>): Promise<T> {
    const run = sendingRun()
    return run === undefined ? result : this.#track(run, jobWaitOf(job), result)
  }

  trackUpdates<T>(job: AwaitedJob, updates: AsyncIterable<T>): AsyncIterable<T> {
    const run = sendingRun()
    return run === undefined ? updates : this.#trackParts(run, jobWaitOf(job), updates)
  }

  #track<T>(run: SendingRun, wait: HandlerWait, result: Promise<T>): Promise<T> {
    return this.#admit(run, wait, result) ? this.#watch(run, wait, result) : result
  }

  /** Tracks a send whose receipt is its outcome. The caller can be given an interim receipt instead. */
  #trackSend(run: SendingRun, send: HandlerSend, outcome: Promise<Receipt>): Promise<Receipt> {
    if (!this.#admit(run, send, outcome)) return outcome
    const { promise, resolve, reject } = Promise.withResolvers<Receipt>()
    outcome.then(resolve, reject)
    send.resolveEarly = () => {
      send.resolveEarly = send.since = undefined
      send.draft!.isResolvedEarly = true
      const receipt = new StoredReceipt(send.draft!, 0, '', this.#receipts, outcome, 'sent')
      receipt.onSettledRead = (end) => this.#trackEnd(send, end)
      resolve(receipt)
    }
    return this.#watch(run, send, promise)
  }

  /** Whether the budget allows watching the wait. Otherwise it becomes the run's unwatched one. */
  #admit(run: SendingRun, wait: HandlerWait, result: Promise<unknown>): boolean {
    const isFast = (run.owner!.prefetch.meanRunMs ?? Infinity) < FAST_RUN_MS
    if ((isFast ? this.#fastBudget-- : this.#slowBudget--) > 0) return true
    run.unwatched = wait
    wait.result = result
    return false
  }

  #watch<T>(run: SendingRun, wait: HandlerWait, result: Promise<T>): Promise<T> {
    const interest = copies?.interest ?? { awaited: false }
    const watched = (run.watched ??= new Map()).set(wait, interest)
    this.#onWatch()
    // The caller gets the derived promise, so that a rejection that it ignores is still unhandled.
    const derived = result.finally(() => watched.delete(wait))
    if (copies === undefined) return watch(derived, interest)
    copies.watched = true
    return derived
  }

  /** A stored or scheduled message is waited for through `receipt.settled`. */
  #trackSettled(send: HandlerSend, result: Promise<Receipt>): Promise<Receipt> {
    return result.then((receipt) => {
      if (receipt instanceof StoredReceipt) receipt.onSettledRead = (end) => this.#trackEnd(send, end)
      return receipt
    })
  }

  #trackEnd(send: HandlerSend, end: Promise<Receipt>): Promise<Receipt> {
    const run = sendingRun()
    if (run === undefined) return end
    // Reading `settled` must not cause an unhandled rejection.
    return handled(this.#track(run, send, end))
  }

  /** A stream is waited for while its next part is. */
  #trackParts<T>(run: SendingRun, wait: HandlerWait, parts: AsyncIterable<T>): AsyncIterableIterator<T> {
    const iterator = parts[Symbol.asyncIterator]()
    return {
      next: () => {
        wait.since = undefined
        return this.#track(run, wait, iterator.next())
      },
      return: (value) => iterator.return!(value),
      [Symbol.asyncIterator]() {
        return this
      }
    }
  }
}

/** A span that was opened outside any handler has no owner. */
function sendingRun(): SendingRun | undefined {
  const run = currentRun() as SendingRun | undefined
  return run?.owner === undefined ? undefined : run
}

function sendOf(template: Template, overrides: MessageOverrides | undefined): HandlerSend {
  const key = overrides?.extra?.key
  return {
    agent: template.name,
    template,
    key,
    draft: undefined,
    since: undefined,
    result: undefined,
    resolveEarly: undefined
  }
}

function jobWaitOf(job: AwaitedJob): JobWait {
  return { agent: job.agent, job, since: undefined, result: undefined, resolveEarly: undefined }
}

/** Modifies `overrides`, which belongs to this send alone. */
function recording(overrides: SendOverrides | undefined, send: HandlerSend): SendOverrides {
  if (overrides === undefined) return { ...NO_OVERRIDES, stamped: send }
  overrides.stamped = send
  return overrides
}

function recordingCall(options: AgentCallOptions, send: HandlerSend): AgentCallOptions {
  options.overrides = recording(options.overrides as SendOverrides | undefined, send)
  return options
}
