/** Undoes the values that a step with an `undo` returns too late for its handler or for the journal. */

import type { Call } from './calls.ts'
import type { LateCall } from './events.ts'
import type { Recorder } from './recorder.ts'
import type { Run } from './run.ts'

type LateState =
  | { readonly phase: 'running' | 'undoing' }
  | { readonly phase: 'returned'; readonly value: unknown }
  | { readonly phase: 'noted'; readonly value: unknown; readonly position: number }

/**
 * A retry has the idempotency key of the late call, so undoing the one would also undo the other. A late value is
 * therefore undone only if its job is over, or after a note that gives later calls a new key.
 */
export class LateValues {
  readonly #run: Run
  readonly #recorder: Recorder
  readonly #late = new Map<LateCall, LateState>()
  /** The values with an `undo` that are on their way to the voters. */
  readonly #unsaved = new Map<Call, unknown>()
  /** The idempotency keys whose values are being undone. Several calls with one key have one effect. */
  readonly #undone = new Set<string>()

  constructor(run: Run, recorder: Recorder) {
    this.#run = run
    this.#recorder = recorder
  }

  /** Whether the run should stay, because another attempt could repeat a step that is still to be undone. */
  get isBusy(): boolean {
    return this.#late.size > 0
  }

  /** Whether a late value is undone only if this call fails. The run stays for that, so the call cannot move. */
  dependsOn({ key }: Call): boolean {
    return this.#late.entries().some(([{ call }, { phase }]) => call.key === key && phase !== 'undoing')
  }

  onTimedOut(late: LateCall): void {
    if (late.call.spec.undo !== undefined) this.#late.set(late, { phase: 'running' })
  }

  onReturned(late: LateCall, value: unknown): void {
    if (late.call.spec.undo === undefined) return
    this.#late.set(late, { phase: 'returned', value })
    this.review()
  }

  onEnded(late: LateCall): void {
    if (this.#late.delete(late)) this.#run.needsReview = true
  }

  /** The function of an aborted call has returned. */
  aborted(call: Call, value: unknown): void {
    const { state, facts, journal } = this.#run
    if (state !== 'ended' && call.standing !== 'lost' && facts.adapter.isInProcess) this.onReturned({ call }, value)
    else if (call.spec.undo !== undefined) this.#undoIfOver(call, value, journal.end)
  }

  saving(call: Call, value: unknown): void {
    if (call.spec.undo !== undefined) this.#unsaved.set(call, value)
  }

  /** Call when entries are saved or refused, and when calls close. */
  review(): void {
    if (this.#unsaved.size + this.#late.size === 0) return
    const { journal } = this.#run
    for (const [call, value] of this.#unsaved) {
      const { position } = call.outcome!
      if (journal.isSaved(position)) this.#unsaved.delete(call)
      else if (journal.refusal !== undefined && this.#unsaved.delete(call)) this.#undoIfOver(call, value, position)
    }
    for (const [late, state] of this.#late) if (state.phase === 'returned') this.#decide(late, state.value)
    for (const [late, state] of this.#late) {
      if (
        state.phase !== 'noted' ||
        !(journal.isSaved(state.position) || state.position >= journal.end || journal.refusal)
      )
        continue
      this.#late.set(late, { phase: 'undoing' })
      this.#run.emit({ kind: 'undo-late', late, value: state.value, position: state.position, ifJobIsOver: false })
    }
  }

  #decide(late: LateCall, value: unknown): void {
    const run = this.#run
    const { journal } = run
    const { call } = late
    if (run.state !== 'ended' && run.calls.all().some(({ key, outcome }) => key === call.key && !outcome)) return
    if (this.#undone.has(call.idempotencyKey)) this.onEnded(late)
    else if (journal.outcomeOf(call.key)?.details.kind === 'value') {
      run.reportLoss(
        [call],
        'returned after its timeout. It is not undone, because its retry has succeeded with the same idempotency key.'
      )
      this.onEnded(late)
    } else if (run.state === 'ended') {
      this.#undoIfOver(call, value, journal.end)
      this.onEnded(late)
    } else {
      this.#undone.add(call.idempotencyKey)
      this.#late.set(late, { phase: 'noted', value, position: journal.end })
      this.#recorder.note(`undone ${call.key}`, call, {})
      run.report(true)
    }
  }

  #undoIfOver(call: Call, value: unknown, position: number): void {
    if (this.#undone.has(call.idempotencyKey)) return
    this.#undone.add(call.idempotencyKey)
    this.#run.emit({ kind: 'undo-late', late: { call }, value, position, ifJobIsOver: true })
  }
}
