/** Records which run of a handler waits for which sends, requests and streams. */

import type { AgentCallOptions } from '../../delivery/requests/outgoing-request.ts'
import type { SendOverrides } from '../../delivery/sender/send-policy.ts'
import type { Draft, MessageOverrides } from '../../messaging/message-builder.ts'
import { StoredReceipt } from '../../messaging/receipt.ts'
import type { Template } from '../../messaging/templates.ts'
import { currentRun, type Handling } from '../../messaging/trace-context.ts'
import type { Receipt } from '../../messaging/types.ts'
import type { AgentNode } from '../agent-port.ts'
import type { RunOwner } from '../job.ts'
import { type Interest, isPending, watch } from './watched-promise.ts'

type Node = Omit<AgentNode, 'closeAgent'>

/** Sends that are watched between two calls of `refill`, separately for fast handlers and for all others. */
const WATCH_BUDGET = 256
const FAST_RUN_MS = 100
/** How long a send must have been pending before it counts as a wait. */
const MIN_WAIT_MS = 2_000
/** The same for a send that is not watched, and so may not be awaited. */
const MIN_UNWATCHED_WAIT_MS = 6_000

/** A send, request or stream that was started in a handler. */
export interface HandlerSend {
  readonly template: Template
  readonly key: string | undefined
  /** The latest attempt. Undefined until there is one. */
  draft: Draft | undefined
  /** When a check first saw the pending wait, in monotonic ms. */
  since: number | undefined
  /** Set if the send is not watched. */
  result: Promise<unknown> | undefined
}

/** The fields that the tracker keeps on a run. They stay undefined in a run that sends nothing. */
export interface SendingRun extends Handling {
  readonly owner: RunOwner | undefined
  /** Its watched sends that are pending. */
  watched: Map<HandlerSend, Interest> | undefined
  /** Its latest send that exceeded the budget. */
  unwatched: HandlerSend | undefined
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
export function longWaitsOf(run: SendingRun, now: number): HandlerSend[] {
  const waits: HandlerSend[] = []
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
export class SendTracker {
  readonly #onWatch: () => void
  #fastBudget = WATCH_BUDGET
  #slowBudget = WATCH_BUDGET

  /** `onWatch` is called for each watched send. It must see to it that `refill` is called later. */
  constructor(onWatch: () => void) {
    this.#onWatch = onWatch
  }

  refill(): void {
    this.#fastBudget = this.#slowBudget = WATCH_BUDGET
  }

  /** Wraps the operations that wait for another handler. */
  wrap(node: Node): Node {
    return {
      ...node,
      sendReliably: (template, data, overrides) => {
        const run = sendingRun()
        if (run === undefined) return node.sendReliably(template, data, overrides)
        const send = sendOf(template, overrides)
        const receipt = node.sendReliably(template, data, recording(overrides, send))
        return template.durable ? this.#trackSettled(send, receipt) : this.#track(run, send, receipt)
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

  #track<T>(run: SendingRun, send: HandlerSend, result: Promise<T>): Promise<T> {
    const isFast = (run.owner!.prefetch.meanRunMs ?? Infinity) < FAST_RUN_MS
    if ((isFast ? this.#fastBudget-- : this.#slowBudget--) > 0) return this.#watch(run, send, result)
    run.unwatched = send
    send.result = result
    return result
  }

  #watch<T>(run: SendingRun, send: HandlerSend, result: Promise<T>): Promise<T> {
    const interest = copies?.interest ?? { awaited: false }
    const watched = (run.watched ??= new Map()).set(send, interest)
    this.#onWatch()
    // The caller gets the derived promise, so that a rejection that it ignores is still unhandled.
    const derived = result.then(
      (value) => {
        watched.delete(send)
        return value
      },
      (error: unknown) => {
        watched.delete(send)
        throw error
      }
    )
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
    const tracked = this.#track(run, send, end)
    // Reading `settled` must not cause an unhandled rejection.
    tracked.catch(() => {})
    return tracked
  }

  /** A stream is waited for while its next part is. */
  #trackParts<T>(run: SendingRun, send: HandlerSend, parts: AsyncIterable<T>): AsyncIterableIterator<T> {
    const iterator = parts[Symbol.asyncIterator]()
    return {
      next: () => {
        send.since = undefined
        return this.#track(run, send, iterator.next())
      },
      return: () => iterator.return!(),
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
  return { template, key: overrides?.extra?.key, draft: undefined, since: undefined, result: undefined }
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

const NO_OVERRIDES: SendOverrides = {
  id: undefined,
  parent: undefined,
  extra: undefined,
  key: undefined,
  constraints: undefined,
  ttl: undefined,
  timeout: undefined,
  signal: undefined
}
