/** Matches the steps that share a name with their stored outcomes after a retry, if their worker reports their inputs. */

import { seriesOf } from '../retry-plan.ts'
import type { Call, Scope } from './calls.ts'
import { type Entry, hexOf } from './journal.ts'
import type { Run } from './run.ts'

/** How long a step waits for another one to claim the outcome with its number. */
const CLAIM_MS = 5_000

/**
 * A retry can send one branch another way, which renumbers the later calls of all branches. Inputs that merely differ
 * prove nothing, because they may include the time. So a step leaves the outcome with its number only for one with its
 * own inputs, or once another step has claimed that outcome. If no claim comes, later steps do not wait for one.
 */
export class Namesakes {
  readonly #run: Run
  /** The keys that each caller's steps have taken. */
  readonly #taken = new WeakMap<Scope, Set<string>>()
  /** The outcomes by their inputs, only for a caller whose numbers are in doubt. The inputs of two calls may look alike. */
  readonly #byInputs = new WeakMap<Scope, Map<string, Entry[]>>()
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
    const { scope, digest, spec } = call
    const taken = this.#taken.get(scope) ?? this.#taken.set(scope, new Set()).get(scope)!
    const own = journal.outcomeOf(call.key)
    const hasOwnInputs = own !== undefined && Buffer.compare(own.details.digest, digest!) === 0
    const isInDoubt = own !== undefined && !hasOwnInputs && journal.mayBeRenumbered(own)
    const isDisplaced = taken.has(call.key) || (isInDoubt && own.isChild)
    if ((isInDoubt || isDisplaced) && !this.#byInputs.has(scope))
      this.#byInputs.set(
        scope,
        Map.groupBy(journal.outcomesInOrder(), ({ details }) => hexOf(details.digest))
      )
    if ((isDisplaced || !hasOwnInputs) && !this.#takeTwin(call, taken)) {
      if (isDisplaced) this.#takeFreeNumber(call, taken)
      else if (hasWaited) this.#isPatient = false
      else if (isInDoubt && this.#isPatient && (spec.sharesName || scope.open.size > 1)) return CLAIM_MS
    }
    taken.add(call.key)
    return 'matched'
  }

  /** The key shows whether an outcome has the same caller, and which path its nested calls have. */
  #takeTwin(call: Call, taken: ReadonlySet<string>): boolean {
    const run = this.#run
    for (const { key, name } of this.#byInputs.get(call.scope)?.get(hexOf(call.digest!)) ?? []) {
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
  #takeFreeNumber(call: Call, taken: ReadonlySet<string>): void {
    let number = 2 ** 32 + Buffer.from(call.digest!).readUInt32BE()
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
