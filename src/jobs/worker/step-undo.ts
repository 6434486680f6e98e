/** Undoes the steps of a job that has failed or was cancelled. */

import { describeThrown, MeshError } from '../../../protocols/errors.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { SHOWN_CHARS, type Step, type StepContext } from '../../messaging/step.ts'
import { PATIENCE_MS } from './step-order.ts'
import type { OpenCall } from './step-scope.ts'
import type { KnownStep, StepStore } from './step-store.ts'

/** How long a replay may stand still before its missing steps count as unreachable, and the most that a race adds. */
const STALL_MS = 2_000
const MAX_RACE_MS = 600_000

export const UNDONE: MeshError = new MeshError(
  'ERR_ABORTED',
  'The job has failed or was cancelled, and is being undone.'
)

export interface StepUndoHost {
  readonly clock: Clock
  readonly store: StepStore
  read(known: KnownStep): unknown
  /** Runs an undo as a step. */
  call(step: Step, work: (context: StepContext) => unknown): Promise<unknown>
  /** Ends the attempt at no charge, so that the next one replays another path. */
  restart(): void
  stalled(step: string): void
  /** Ends the attempt. */
  end(failure?: { readonly step: string; readonly error: unknown }): void
}

/**
 * An `undo` is a closure, so the handler is replayed until it has passed them all. The functions then run one at a time,
 * latest step first. The first error ends the attempt, and the leader decides whether to repeat or skip that step.
 *
 * A retry may have taken another path than the attempt that stored a step. The replay therefore follows the outcomes
 * as they were when the latest step to undo was stored, and a step of an earlier path gets a replay of its own.
 *
 * Invariant: the replay runs no step. Once the undo has begun, a call without an outcome rejects as at a cancellation,
 * so that the handler releases its permits and ends.
 */
export class StepUndo {
  hasBegun = false
  readonly #host: StepUndoHost
  /** Latest first, each with its call once the handler has made it. */
  readonly #pending: Map<KnownStep, OpenCall | undefined>
  /** The stored outcomes of the outer steps that the replay has entered. */
  readonly #outers = new Map<OpenCall, KnownStep | undefined>()
  /** The calls without an outcome that may be passed over. */
  readonly #held: { readonly call: OpenCall; pass(): void }[] = []
  readonly #begun = Promise.withResolvers<void>()
  #missing: number
  #passed = 0
  /** Set once the handler has ended. */
  #end: { readonly error: unknown } | undefined
  #timer: Timer | undefined

  /** `skipped` is the number of steps that the leader has given up. */
  constructor(skipped: number, host: StepUndoHost) {
    const stored = host.store.outcomesInOrder().filter(({ details, isRetried }) => details.hasUndo && !isRetried)
    this.#host = host
    this.#pending = new Map(
      stored
        .reverse()
        .slice(skipped)
        .map((known) => [known, undefined])
    )
    this.#missing = this.#pending.size
    host.store.horizon = this.#pending.keys().next().value?.position ?? 0
  }

  get hasEnded(): boolean {
    return this.#end !== undefined
  }

  get isEmpty(): boolean {
    return this.#pending.size === 0
  }

  /** The outcome that the replay gives to the call with this latest outcome. */
  outcomeOf(latest: KnownStep | undefined): KnownStep | undefined {
    const { horizon } = this.#host.store
    let known = latest
    while (known !== undefined && (known.position > horizon || known.details.dueAt > 0)) known = known.previous
    // The error of a step that was to run again by itself never reached the handler.
    return known ?? (latest?.details.dueAt === 0 ? latest : undefined)
  }

  /** The handler has ended, but one of its parallel branches may go on. */
  ended(error: unknown): void {
    this.#end = { error }
    this.stalled()
  }

  /** The handler has made a call. Returns whether its function must run, because it has nested steps to undo. */
  reach(call: OpenCall, known: KnownStep | undefined): boolean {
    this.stop()
    if (this.hasBegun) return false
    if (known !== undefined) this.#passed = 0
    if (call.step.undo !== undefined && this.#pending.has(known!) && this.#pending.get(known!) === undefined) {
      this.#pending.set(known!, call)
      if (--this.#missing === 0) this.begin()
    }
    const prefix = `${call.step.name}/`.slice(0, SHOWN_CHARS)
    const isOuter =
      !this.hasBegun && this.#pending.entries().some(([{ name }, found]) => !found && name.startsWith(prefix))
    if (isOuter) this.#outers.set(call, this.#host.store.outcomeOf(known?.key ?? ''))
    if (this.#end !== undefined) this.stalled()
    return isOuter
  }

  /** Keeps a call without an outcome until the undo begins. Resolves if it is passed over, and returns nothing. */
  hold(call: OpenCall, mayPass: boolean): Promise<void> {
    return new Promise((pass, reject) => {
      if (mayPass && !this.hasBegun) this.#held.push({ call, pass })
      // A loop that catches the error must not block the event loop.
      if (this.hasBegun) this.#host.clock.after(1, () => reject(UNDONE))
      else void this.#begun.promise.then(() => reject(UNDONE))
    })
  }

  /** The replay stands still. It may be awaiting plain code, whose earlier duration a stored race shows. */
  stalled(): void {
    if (this.hasBegun || this.#timer !== undefined) return
    const { clock, store } = this.#host
    const reached = new Set(store.outcomes().flatMap(({ name, isReached }) => (isReached ? [name] : [])))
    const ms = store.races().reduce((most, { name, ms }) => (reached.has(name) ? most : Math.max(most, ms)), 0)
    const isNextReached = this.#pending.values().next().value !== undefined
    this.#timer = isNextReached
      ? clock.after(STALL_MS, () => this.begin())
      : clock.after(STALL_MS + PATIENCE_MS + Math.min(2 * ms, MAX_RACE_MS), () => this.#passOrBegin())
  }

  /**
   * A deployment may have added a step before the stored ones. The job has got at least as many calls further as it has
   * later outcomes, so passing over that many cannot take the handler to code that it never reached.
   */
  #passOrBegin(): void {
    this.#host.stalled(this.#pending.keys().next().value!.name)
    const next = this.#held.pop()
    const isLater = ({ isReached, position }: KnownStep): boolean => !isReached && position >= next!.call.seen
    this.#timer = undefined
    if (next === undefined || this.#passed++ >= this.#host.store.outcomes().filter(isLater).toArray().length)
      this.begin()
    else {
      next.pass()
      if (this.#end !== undefined) this.stalled()
    }
  }

  begin(): void {
    if (this.hasBegun) return
    this.hasBegun = true
    this.#begun.resolve()
    this.stop()
    void this.#undoAll()
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }

  async #undoAll(): Promise<void> {
    const host = this.#host
    for (const [i, [known, call]] of [...this.#pending].entries()) {
      if (call === undefined && i > 0) return host.restart()
      try {
        if (call === undefined) throw unreachable(known, this.#end?.error)
        const positions = [known.position]
        for (let at = call.outer; at !== undefined; at = at.outer) positions.push(this.#outers.get(at)?.position ?? -1)
        const step = call.step.undoStep(
          known.key,
          positions.filter((position) => position >= 0)
        )
        await host.call(
          step,
          async (context) => void (await step.run(() => call.step.undo!(host.read(known), context)))
        )
      } catch (error) {
        return host.end({ step: `${known.name} (undo)`, error })
      }
    }
    host.end()
  }
}

/** The handler's error is the cause, so that a transient one is waited out. */
function unreachable({ name }: KnownStep, cause: unknown): Error {
  const summary = `Step "${name}" cannot be undone, because the handler did not reach it with an "undo".`
  const advice = "Keep a step's name while jobs that have stored it are unfinished."
  return new Error(`${summary} ${cause === undefined ? advice : `It threw: ${describeThrown(cause)}`}`, { cause })
}
