/** Tells new from repeated progress that a handler or an outer step reports in a branch beside a wait. */

import type { Call } from './calls.ts'
import type { NoteKey } from './journal.ts'
import type { Recorder } from './recorder.ts'
import type { Run } from './run.ts'

/** A branch may report for as long as its job waits, and must not fill the journal. Later parts may repeat. */
const MAX_NOTES = 256

/**
 * A replay suppresses progress until its first new outcome. A parallel branch may have been lost with its worker before
 * it had reported everything, so the journal notes how far it got.
 */
export class ParallelProgress {
  readonly #run: Run
  readonly #recorder: Recorder
  /** For each caller, the number of its latest part beside a wait, if no note has it. */
  #unnoted: Map<Call | undefined, number> | undefined

  constructor(run: Run, recorder: Recorder) {
    this.#run = run
    this.#recorder = recorder
  }

  /** The step, or else the handler, has reported `count` parts of its own. */
  onPart(step: Call | undefined, count: number): void {
    const run = this.#run
    const { calls, journal, waits } = run
    const scope = step === undefined ? calls.root : step.inner
    if (!scope?.waits.values().some(({ spec }) => spec.interest!.isBlocking)) return
    const note = journal.notes(keyOf(step)).at(-1)
    if (note !== undefined && journal.isNew(note) && count <= note.details.ordinal) return
    ;(this.#unnoted ??= new Map()).set(step, count)
    run.hasAdvanced ||=
      !waits.isBusy && !journal.missedNext(scope.seen, scope.name) && journal.missedWaits().length === 0
  }

  onParking(): void {
    const { calls, journal, facts } = this.#run
    const [oldest] = calls.all()
    // Clients have discarded the output of earlier attempts, and a slow branch may not have repeated its share yet.
    for (const entry of facts.continues || facts.adapter.callsByName ? [] : journal.missedParts())
      if (!journal.isUnshown(entry)) this.#recorder.note(`unshown ${entry.position}`, oldest!, {}, false)
    // Such a wait has no other entry, and a replay must know which outer steps repeat their progress.
    for (const call of calls.awaiting('quota'))
      if (call.outer !== undefined && journal.notes(`quota ${call.key}`).length === 0)
        this.#recorder.note(`quota ${call.key}`, call, {}, false)
    for (const [step, ordinal] of this.#unnoted ?? []) {
      const call = step ?? oldest!
      if (call.isOpen && journal.notes(keyOf(step)).length < MAX_NOTES)
        this.#recorder.note(keyOf(step), call, { ordinal }, false)
    }
    this.#unnoted = undefined
  }
}

function keyOf(step: Call | undefined): NoteKey {
  return `parts ${step?.key ?? '-'}`
}
