/** Matches the steps that share a name with their stored outcomes after a retry, if their worker reports their inputs. */

import { seriesOf } from '../retry-plan.ts'
import type { Call, Scope } from './calls.ts'
import { type Entry, hexOf } from './journal.ts'
import type { Run } from './run.ts'

/** How long a step waits for another one to claim the outcome with its number. */
const CLAIM_MS = 5_000
/** Stands for the inputs of a step that reports none. It is never stored, and equals no digest. */
const NO_INPUTS = new Uint8Array(4)

/**
 * A retry can send one branch another way, which renumbers the later calls of all branches. Inputs that merely differ
 * prove nothing, because they may include the time. So a step leaves the outcome with its number only for one with its
 * own inputs, or once another step has claimed that outcome. If no claim comes, later steps do not wait for one.
 *
 * Taking an outcome with other inputs is a *guess*, which raises a warning if several calls have the step's name.
 * `ScopeHistory.isSwapped` fails the job if a later step proves the guess wrong.
 */
export class Namesakes {
  readonly #run: Run
  /** The keys that each caller's steps have taken. */
  readonly #taken = new WeakMap<Scope, Set<string>>()
  /** The outcomes by their inputs, only for a caller whose numbers are in doubt. The inputs of two calls may look alike. */
  readonly #byInputs = new WeakMap<Scope, Map<string, Entry[]>>()
  /** The names of the steps that have guessed before another call had their name. */
  readonly #loneGuesses = new Set<string>()
  /** The names, without a number, of the numbered outcomes. */
  #storedSeries: Set<string> | undefined
  #isPatient = true

  constructor(run: Run) {
    this.#run = run
  }

  /** Whether another step has taken the outcome with this call's number. */
  isDisplaced({ scope, key }: Call): boolean {
    return this.#taken.get(scope)?.has(key) === true
  }

  /** Gives the call the key, name and path of its outcome. Returns the ms to wait instead. */
  match(call: Call, hasWaited: boolean): 'matched' | number {
    const { journal } = this.#run
    const { scope, digest = NO_INPUTS, spec } = call
    const taken = this.#taken.get(scope) ?? this.#taken.set(scope, new Set()).get(scope)!
    const own = journal.outcomeOf(call.key)
    const hasOwnInputs = own !== undefined && Buffer.compare(own.details.digest, digest) === 0
    const isInDoubt = own !== undefined && !hasOwnInputs && journal.mayBeRenumbered(own)
    const isDisplaced = taken.has(call.key) || (isInDoubt && own.isChild)
    if ((isInDoubt || isDisplaced) && !this.#byInputs.has(scope))
      this.#byInputs.set(
        scope,
        Map.groupBy(journal.outcomesInOrder(), ({ details }) => hexOf(details.digest))
      )
    if ((isDisplaced || !hasOwnInputs) && !this.#takeTwin(call, digest, taken)) {
      if (isDisplaced) this.#takeFreeNumber(call, digest, taken)
      else if (hasWaited) this.#isPatient = false
      else if (isInDoubt && this.#isPatient && (spec.sharesName || scope.open.size > 1)) return CLAIM_MS
    }
    if (isInDoubt && call.key === own.key && !own.isRetried) this.#guess(call)
    taken.add(call.key)
    return 'matched'
  }

  /** Any call may be the first to share its name with a step that has guessed. */
  onCalled({ spec }: Call): void {
    if (spec.sharesName && this.#loneGuesses.has(seriesOf(spec.name))) this.#warn(seriesOf(spec.name))
  }

  #guess({ spec }: Call): void {
    spec.inputs ??= NO_INPUTS
    this.#storedSeries ??= new Set(
      this.#run.journal.outcomes().flatMap(({ name }) => (name === seriesOf(name) ? [] : [seriesOf(name)]))
    )
    if (spec.sharesName || this.#storedSeries.has(spec.name)) this.#warn(spec.name)
    else this.#loneGuesses.add(spec.name)
  }

  #warn(step: string): void {
    this.#run.warnOnce({ kind: 'job-step-ambiguous', step, isPerJob: true })
  }

  /** The key shows whether an outcome has the same caller, and which path its nested calls have. */
  #takeTwin(call: Call, digest: Uint8Array, taken: ReadonlySet<string>): boolean {
    const run = this.#run
    for (const { key, name } of this.#byInputs.get(call.scope)?.get(hexOf(digest)) ?? []) {
      if (taken.has(key)) continue
      const number = Number(name.slice(seriesOf(name).length + 1) || 1)
      const path = [pathOf(call, number, true), pathOf(call, number, false)].find((one) => run.keyOf(one) === key)
      if (path === undefined) continue
      this.#rename(call, name, path)
      return true
    }
    return false
  }

  /** The number comes from the inputs, so that the step keeps its idempotency key in later attempts. */
  #takeFreeNumber(call: Call, digest: Uint8Array, taken: ReadonlySet<string>): void {
    let number = 2 ** 32 + Buffer.from(digest).readUInt32BE()
    while (taken.has(this.#run.keyOf(pathOf(call, number, false)))) number++
    this.#rename(call, `${seriesOf(call.spec.name)}#${number}`, pathOf(call, number, false))
  }

  #rename(call: Call, name: string, path: string): void {
    call.spec.name = name
    call.spec.path = path
    call.key = this.#run.keyOf(path)
  }
}

/** The call's path with another number. `Step` in `messaging/step.ts` has the format. */
function pathOf({ spec }: Call, number: number, keepsErrors: boolean): string {
  const outer = spec.outer!.path
  const [name, , ...errors] = JSON.parse(spec.path.slice(outer.length)) as unknown[]
  return outer + JSON.stringify([name, number, ...(keepsErrors ? errors : [])])
}
