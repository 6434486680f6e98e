/** The stored calls of one caller that are named after their requests, and what the job has done with their answers. */

import { FLAT_MODEL_STEP, SHOWN_CHARS, TOOL_STEP } from '../../../../../protocols/replicated-jobs/constants.ts'
import type { RequestNote } from '../../../../../protocols/replicated-jobs/messages.ts'
import type { Scope } from '../calls.ts'
import { type Entry, startOf } from '../journal.ts'
import type { Run } from '../run.ts'

/** A call of an earlier attempt. */
export class StoredRequest {
  readonly key: string
  /** Its note, or the outcome of a flat model call, which has no note. */
  readonly start: Entry
  /** A call of this run has taken its place with another request, and that match is confirmed. */
  hasChanged = false
  readonly #run: Run
  readonly #all: StoredRequests
  #note: RequestNote | undefined
  #tools: string[] | undefined
  #followers: { first: Entry | undefined; succeeded: Entry | undefined } | undefined

  constructor(run: Run, all: StoredRequests, key: string, start: Entry) {
    this.#run = run
    this.#all = all
    this.key = key
    this.start = start
  }

  get note(): RequestNote {
    const { name, details, value } = this.start
    if (details.kind === 'race') return (this.#note ??= this.#run.env.decodeValue(value, undefined) as RequestNote)
    return (this.#note ??= { kind: FLAT_MODEL_STEP.exec(this.#all.ownName(name))![1]!, setup: '', question: this.key })
  }

  /** Undefined while the call is unfinished. */
  get outcome(): Entry | undefined {
    const outcome = this.#run.journal.outcomeOf(this.key)
    return outcome?.isRetried === false && outcome.position < this.#run.journal.loaded ? outcome : undefined
  }

  /** Whether its caller had other outcomes while it was open. */
  get overlaps(): boolean {
    return this.outcome !== undefined && startOf(this.outcome) < this.outcome.position
  }

  /** The tools that it has begun. */
  get tools(): string[] {
    const { name } = this.start
    return (this.#tools ??= [
      ...this.#run.journal
        .within(name)
        .flatMap((nested) => TOOL_STEP.exec(nested.name.slice(name.length + 1))?.slice(1) ?? [])
    ])
  }

  get hasCallbacks(): boolean {
    const { name } = this.start
    return this.#run.journal.within(name).some((nested) => nested.name.startsWith('on', name.length + 1))
  }

  /** The job has failed, with the advice to give this call a name. */
  get wasUnclear(): boolean {
    return this.#run.journal.notes(`unclear ${this.key}`).at(-1)?.details.ordinal === 1
  }

  /** The first call that may have used its answer. */
  get follower(): Entry | undefined {
    return this.#findFollowers().first
  }

  /** Whether its caller has asked for a retry after it had the answer, and so may want another one. */
  get mayBeRejected(): boolean {
    const threw = this.#run.journal.notes(`threw ${this.#all.key}`).at(-1)
    return threw !== undefined && this.outcome !== undefined && threw.position > this.outcome.position
  }

  /** Whether another answer would contradict something that the job has done. */
  get isActedOn(): boolean {
    return this.#findFollowers().succeeded !== undefined || this.tools.length > 0
  }

  /** Whether the entry was stored by a run that had its answer. */
  precedes({ position }: Entry): boolean {
    return position > (this.outcome?.position ?? Number.POSITIVE_INFINITY) && !this.wasUnreachedAt(position)
  }

  wasUnreachedAt(position: number): boolean {
    return this.#run.journal.notes(`unreached ${this.key}`).filter((note) => note.position < position).length % 2 === 1
  }

  #findFollowers(): { first: Entry | undefined; succeeded: Entry | undefined } {
    if (this.#followers !== undefined) return this.#followers
    const later = this.#run.journal.within(this.#all.scope.name, this.outcome?.position ?? Number.POSITIVE_INFINITY)
    let [first, succeeded]: (Entry | undefined)[] = []
    for (const entry of later) {
      const isVoid = entry.details.kind === 'race' || (entry.details.kind === 'value' && entry.isRetried)
      if (isVoid || !this.precedes(entry) || !this.#all.hasEffect(entry)) continue
      first ??= entry
      if (entry.details.kind !== 'error') succeeded = entry
      if (succeeded !== undefined) break
    }
    return (this.#followers = { first, succeeded })
  }
}

/** Invariant: `unclaimed` is in the order in which the calls began. */
export class StoredRequests {
  readonly scope: Scope
  /** The key of the caller. */
  readonly key: string
  readonly byKey: Map<string, StoredRequest> = new Map()
  readonly unclaimed: Set<StoredRequest> = new Set()
  /** The first entries of the stored calls that the caller has made in this run. */
  readonly #made: Entry[] = []
  #highestMade = -1
  readonly #names = new Set<string>()

  constructor(run: Run, scope: Scope, key: string) {
    const { journal } = run
    this.scope = scope
    this.key = key
    const starts = run.isFlat
      ? [...journal.within(scope.name).filter(({ name }) => FLAT_MODEL_STEP.test(this.ownName(name)))]
      : journal.notes(`request ${key}`).filter(({ position }) => position < journal.loaded)
    for (const start of starts) {
      if (run.isFlat && start.details.kind === 'race') continue
      const stored = new StoredRequest(run, this, run.isFlat ? start.key : start.details.byteTypes, start)
      if (this.byKey.has(stored.key)) continue
      this.byKey.set(stored.key, stored)
      this.#names.add(start.name)
      // A name that is cut short does not show which entries are nested in it.
      if (start.name.length < SHOWN_CHARS && !journal.mayBeAbandoned(start)) this.unclaimed.add(stored)
    }
  }

  ownName(name: string): string {
    return this.scope.name === '' ? name : name.slice(this.scope.name.length + 1)
  }

  /** A model call, and the rounds and callbacks within it, change nothing that another answer could contradict. */
  hasEffect({ name }: Entry): boolean {
    if (this.#names.has(name)) return false
    const slash = Array.from(name.matchAll(/\//g), ({ index }) => index).find((at) =>
      this.#names.has(name.slice(0, at))
    )
    return slash === undefined || TOOL_STEP.test(name.slice(slash + 1))
  }

  made(entry: Entry): void {
    this.#made.push(entry)
    this.#highestMade = Math.max(this.#highestMade, entry.position)
  }

  /**
   * The unclaimed calls up to the first step or wait that has followed one of them. A call that the caller has gone past
   * was removed, unless it may belong to a slower parallel branch.
   */
  due(): StoredRequest[] {
    const due: StoredRequest[] = []
    let end = Number.POSITIVE_INFINITY
    for (const stored of this.unclaimed) {
      if (stored.start.position > end) break
      const isPassed =
        this.#highestMade > stored.start.position &&
        this.#made.findLast((entry) => stored.precedes(entry)) !== undefined
      if (isPassed && !stored.overlaps) continue
      due.push(stored)
      if (!isPassed) end = Math.min(end, stored.follower?.position ?? end)
    }
    return due
  }
}
