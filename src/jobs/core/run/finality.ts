/**
 * Keeps a job on the path that it has taken. What came before a wait is final, because a person may have seen it, and a
 * replay that cannot get back there fails before it pays for anything.
 */

import { MeshError } from '../../../../protocols/errors.ts'
import type { KnownStep, StepStore } from '../../worker/step-store.ts'

export class Finality {
  /** The number of entries when the job last parked. */
  parkedAt = 0
  readonly #journal: StepStore
  /** The replayed errors whose class is not restored, each with the name of that class. */
  readonly #lostClasses = new Map<KnownStep, string>()
  /** Those whose class the handler has examined, until it has repeated the calls that first followed them. */
  readonly #doubted = new Set<KnownStep>()

  constructor(journal: StepStore) {
    this.#journal = journal
  }

  /** The position below which the errors and races within this outer step, or within the handler, are final. */
  finalBelow(outer = ''): number {
    const journal = this.#journal
    const missed = new Set(journal.missedWaits())
    const positionOf = (timer: KnownStep): number =>
      journal.outcomeOf(timer.key)?.position ??
      Math.max(missed.has(timer) ? timer.position : 0, timer.position < this.parkedAt ? this.parkedAt : 0)
    return journal
      .timers()
      .filter(({ name }) => outer === '' || name.startsWith(`${outer}/`))
      .reduce((highest, timer) => Math.max(highest, positionOf(timer)), 0)
  }

  classLost(error: KnownStep, name: string): void {
    if (!this.#lostClasses.has(error)) this.#lostClasses.set(error, name)
  }

  classExamined(error: KnownStep): void {
    this.#doubted.add(error)
  }

  /** The error after which the handler may be on another path. No new call may run meanwhile. */
  get doubt(): KnownStep | undefined {
    for (const error of this.#doubted) {
      if (this.#missedFollower(error) !== undefined) return error
      this.#doubted.delete(error)
    }
    return undefined
  }

  /** Why the job must fail, if its handler or an outer step ends now and throws these stored errors. */
  divergence(thrown: readonly KnownStep[], doubt?: KnownStep): MeshError | undefined {
    const journal = this.#journal
    for (const error of doubt === undefined ? thrown : [doubt, ...thrown]) {
      if (error.position >= journal.loaded) continue
      const lost = this.#lostClasses.get(error)
      const wait =
        lost === undefined ? undefined : journal.missedWaits().find(({ position }) => position > error.position)
      const missed = this.#missedFollower(error) ?? wait
      if (missed !== undefined && (lost !== undefined || error.position < this.finalBelow()))
        return diverged(error, missed, lost)
    }
    return undefined
  }

  /** A call that an earlier attempt made right after this error, and that this attempt has not made. */
  #missedFollower(error: KnownStep): KnownStep | undefined {
    return error.isRetried
      ? undefined
      : this.#journal.followersOf(error).find(({ key }) => !this.#journal.isCalled(key))
  }
}

function diverged(error: KnownStep, missed: KnownStep, lostClass: string | undefined): MeshError {
  const problem = `The job had handled the error of "${error.name}" and gone on to "${missed.name}", but its replay took another path.`
  const advice =
    lostClass === undefined
      ? 'Restore the code that handles this error'
      : `A replayed error is no instance of ${lostClass} unless the handler option "errors" lists that class. List it, or test the error's fields`
  return new MeshError('ERR_REPLAY_DIVERGED', `${problem} ${advice}, and then retry the job. Its steps are kept.`)
}
