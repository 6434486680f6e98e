/** Undoes the steps of a job that has failed or was cancelled. */

import { MeshError } from '../../../protocols/errors.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { SHOWN_CHARS, type Step, type StepContext } from '../../messaging/step.ts'
import type { OpenCall } from './step-scope.ts'
import type { KnownStep, StepStore } from './step-store.ts'

/** How long a replay may stand still before its missing steps count as unreachable. It may be awaiting plain code. */
const STALL_MS = 10_000

export interface StepUndoHost {
  readonly clock: Clock
  readonly store: StepStore
  read(known: KnownStep): unknown
  /** Runs an undo as a step. */
  call(step: Step, work: (context: StepContext) => unknown): Promise<unknown>
  /** Ends the attempt. */
  end(failure?: { readonly step: string; readonly error: unknown }): void
}

/**
 * An `undo` is a closure, so the handler is replayed until it has passed them all. The functions then run one at a time,
 * latest step first. The first error ends the attempt, and the leader decides whether to repeat or skip that step.
 *
 * Invariant: the replay runs no step, and the handler gets no further outcome once the first undo has begun.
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
  #missing: number
  #passed = 0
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
  }

  get isEmpty(): boolean {
    return this.#pending.size === 0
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
    if (isOuter) this.#outers.set(call, known)
    return isOuter
  }

  /** Keeps a call from its caller. Resolves if it is passed over, as if it had returned nothing. */
  hold(call: OpenCall, mayPass: boolean): Promise<void> {
    return new Promise((pass) => void (mayPass && this.#held.push({ call, pass })))
  }

  /** The replay stands still. */
  stalled(): void {
    if (!this.hasBegun) this.#timer ??= this.#host.clock.after(STALL_MS, () => this.#passOrBegin())
  }

  /**
   * A deployment may have added a step before the stored ones. The job has got at least as many calls further as it has
   * later outcomes, so passing over that many cannot take the handler to code that it never reached.
   */
  #passOrBegin(): void {
    const next = this.#held.pop()
    const isLater = ({ isReached, position }: KnownStep): boolean => !isReached && position >= next!.call.seen
    this.#timer = undefined
    if (next !== undefined && this.#passed++ < this.#host.store.outcomes().filter(isLater).toArray().length) next.pass()
    else this.begin()
  }

  begin(): void {
    if (this.hasBegun) return
    this.hasBegun = true
    this.stop()
    void this.#undoAll()
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }

  async #undoAll(): Promise<void> {
    const host = this.#host
    for (const [known, call] of this.#pending) {
      try {
        if (call === undefined) throw unreachable(known)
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

function unreachable({ name }: KnownStep): MeshError {
  const summary = `Step "${name}" cannot be undone, because the handler no longer reaches it with an "undo".`
  return new MeshError('ERR_HANDLER', `${summary} Keep a step's name while jobs that have stored it are unfinished.`)
}
