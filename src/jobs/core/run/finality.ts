/**
 * Keeps a job on the path that it has taken. What came before a wait is final, because a person may have seen it, and a
 * replay that cannot get back there fails before it pays for anything.
 */

import { MeshError } from '../../../../protocols/errors.ts'
import type { Entry, Journal } from './journal.ts'
import type { RestoredError } from './ports.ts'

export class Finality {
  /** The number of entries when the job last parked. */
  parkedAt = 0
  readonly #journal: Journal
  /** The replayed errors whose class is not restored. */
  readonly #lostClasses = new Map<Entry, RestoredError>()
  /** Those among them whose first followers the handler may not have repeated yet. */
  readonly #unconfirmed = new Set<Entry>()

  constructor(journal: Journal) {
    this.#journal = journal
  }

  /**
   * The position below which the errors and races within this outer step, or within the handler, are final. A wait counts
   * once it has ended, if a replay has not got back to it, or if the job has parked while it `isPending`.
   */
  finalBelow(outer = '', isPending: (key: string) => boolean = () => true): number {
    const journal = this.#journal
    const missed = new Set(journal.missedWaits())
    const positionOf = (timer: Entry): number =>
      (journal.outcomeOf(timer.key)?.position ?? -1) + 1 ||
      Math.max(
        missed.has(timer) ? timer.position : 0,
        timer.position < this.parkedAt && isPending(timer.key) ? this.parkedAt : 0
      )
    return journal
      .timers()
      .filter(({ name }) => outer === '' || name.startsWith(`${outer}/`))
      .reduce((highest, timer) => Math.max(highest, positionOf(timer)), 0)
  }

  /** Later attempts know only from a note where the job has parked. */
  get notedParkedAt(): number {
    return this.#journal.notes('has parked').at(-1)?.position ?? 0
  }

  /** Whether parking now makes a further error or race final. */
  get needsParkingNote(): boolean {
    const { notedParkedAt } = this
    const isOpen = ({ position, isRetried }: Entry): boolean => position >= notedParkedAt && !isRetried
    return (
      this.#journal.races().some(isOpen) ||
      this.#journal.outcomes().some((entry) => entry.details.kind === 'error' && isOpen(entry))
    )
  }

  replayed(error: Entry, restored: RestoredError): void {
    if (restored.lostClass === undefined) return
    this.#lostClasses.set(error, restored)
    this.#unconfirmed.add(error)
  }

  /** The first error that still counts, and whose lost class the handler has examined. */
  get examined(): { step: string; className: string } | undefined {
    const found = this.#lostClasses.entries().find(([{ isRetried }, { isExamined }]) => isExamined && !isRetried)
    return found && { step: found[0].name, className: found[1].lostClass! }
  }

  /** The error whose lost class may have put the handler on another path. No new call may run meanwhile. */
  get doubt(): Entry | undefined {
    for (const error of this.#unconfirmed) {
      if (this.#journal.missedFollower(error) === undefined) this.#unconfirmed.delete(error)
      else if (this.#lostClasses.get(error)!.isExamined) return error
    }
    return undefined
  }

  /** Why the job must fail, if its handler or an outer step gets no further after these stored errors. */
  divergence(thrown: readonly Entry[]): MeshError | undefined {
    const journal = this.#journal
    for (const error of thrown) {
      if (error.position >= journal.loaded) continue
      const lost = this.#lostClasses.get(error)
      const wait =
        lost === undefined ? undefined : journal.missedWaits().find(({ position }) => position > error.position)
      const missed = journal.missedFollower(error) ?? wait
      if (missed !== undefined && (lost !== undefined || error.position < this.finalBelow()))
        return diverged(error, missed, lost)
    }
    return undefined
  }
}

function diverged(error: Entry, missed: Entry, lost: RestoredError | undefined): MeshError {
  const problem = `The job had handled the error of "${error.name}" and gone on to "${missed.name}", but its replay took another path.`
  const advice = adviceFor(lost)
  return new MeshError('ERR_REPLAY_DIVERGED', `${problem} ${advice}, and then retry the job. Its steps are kept.`)
}

function adviceFor(lost: RestoredError | undefined): string {
  if (lost === undefined) return 'Restore the code that handles this error'
  if (lost.lostField !== undefined)
    return `A replayed ${lost.lostClass} lacks all or part of its field "${lost.lostField}". Test its name or code instead`
  return `A replayed error is no instance of ${lost.lostClass} unless the handler option "errors" lists that class. List it, even if only the code has changed`
}
