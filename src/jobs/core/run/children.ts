/** Matches the children of a replay with those of earlier attempts: by their data, and only then by their number. */

import { seriesOf } from '../retry-plan.ts'
import type { Call } from './calls.ts'
import { type Entry, hexOf } from './journal.ts'
import { PATIENCE_MS } from './order.ts'
import type { Recorder } from './recorder.ts'
import type { Run } from './run.ts'

/** Each note counts towards the size of the journal. Beyond this many, only a child's outcome records its data. */
const MAX_NOTES = 4_096

/**
 * Data may differ in each attempt, for example by a timestamp, so a call whose data is unknown takes the child with its
 * number. A slower branch may still come with that child's data, so the call first waits for it. If none comes, later
 * calls do not wait.
 *
 * Invariant: the voters have a child's note before the child, so a crash cannot leave one whose data is unknown.
 */
export class Children {
  readonly #run: Run
  readonly #recorder: Recorder
  /** For each caller, the keys that its calls have taken, and by what. */
  readonly #taken = new Map<object, Map<string, 'data' | 'number'>>()

  constructor(run: Run, recorder: Recorder) {
    this.#run = run
    this.#recorder = recorder
  }

  /** Whether another call has taken the child with this call's number. */
  isDisplaced(call: Call): boolean {
    return this.#takenBy(call).has(call.key)
  }

  /**
   * Replaces the key and name that the call has from its number with those of its child. Returns the ms to wait instead,
   * or `swapped` if that child has gone to a call with other data.
   */
  match(call: Call, hasWaited: boolean): 'matched' | 'swapped' | number {
    const { journal } = this.#run
    const { spec, key } = call
    const taken = this.#takenBy(call)
    const own = taken.has(key) ? undefined : journal.childOf(key)
    if (own !== undefined && isTwin(call, own)) return this.#take(call, key, 'data')
    const twins = this.#twinsOf(call)
    const twin = twins.find((stored) => !taken.has(stored.key) && this.#isSibling(call, stored))
    if (twin !== undefined) return this.#take(call, twin.key, 'data')
    if (!journal.isUndo && twins.some((stored) => taken.get(stored.key) === 'number')) return 'swapped'
    if (own === undefined) return this.#take(call, this.#freeKey(call), 'data')
    // After an undo, the repeated steps give their children new data.
    const isPatient = this.#run.facts.redoneAt === 0 && journal.notes('unstable children').length === 0
    if (!hasWaited && (isPatient || spec.sharesName)) return isPatient ? PATIENCE_MS : 0
    if (isPatient) this.#recorder.note('unstable children', call, {}, false)
    return this.#take(call, key, 'number')
  }

  #twinsOf(call: Call): Entry[] {
    const digests = [...new Set([call.identity!, call.digest!])]
    return digests
      .flatMap((digest) => this.#run.journal.childrenWith(call.spec.name, digest))
      .filter((stored) => isTwin(call, stored))
  }

  /** Outer steps with one name may have several paths, for example after an undo. Only a note has that of its child. */
  #isSibling(call: Call, { details }: Entry): boolean {
    return details.kind === 'race' ? details.byteTypes === this.#callerOf(call) : !call.spec.outer!.path.includes(']@')
  }

  #callerOf({ spec }: Call): string {
    return spec.outer!.path && this.#run.keyOf(spec.outer!.path)
  }

  /** A displaced child gets a key from its data, which no number can collide with. After a retry, a step can displace it. */
  #freeKey(call: Call): string {
    const { journal } = this.#run
    const { spec, identity } = call
    let { key } = call
    const stored = journal.outcomeOf(key)
    const stepKey = stored?.isChild === false && journal.mayBeRenumbered(stored) ? key : undefined
    for (let n = 0; key === stepKey || this.#takenBy(call).has(key); n++)
      key = this.#run.keyOf(`${spec.outer!.path} ${seriesOf(spec.name)} ${hexOf(identity!)} ${n}`)
    return key
  }

  #take(call: Call, key: string, by: 'data' | 'number'): 'matched' {
    const { journal } = this.#run
    const stored = journal.childOf(key)
    const isDisplaced = key !== call.key
    const isNew = stored === undefined && journal.outcomeOf(key) === undefined && !journal.isUndo
    this.#takenBy(call).set(key, by)
    call.key = key
    call.spec.name = stored?.name ?? call.spec.name
    if (isNew && (isDisplaced || journal.noteCount < MAX_NOTES))
      this.#recorder.note(`child ${key}`, call, { digest: call.identity!, byteTypes: this.#callerOf(call) })
    return 'matched'
  }

  /** A handler is called again within its attempt after a commit's conflict, with a new root but the same scope. */
  #takenBy({ outer, spec, scope }: Call): Map<string, 'data' | 'number'> {
    const caller = outer === undefined ? spec.outer! : scope
    return this.#taken.get(caller) ?? this.#taken.set(caller, new Map()).get(caller)!
  }
}

function isTwin({ identity, digest }: Call, { details }: Entry): boolean {
  return Buffer.compare(details.digest, details.kind === 'race' ? identity! : digest!) === 0
}
