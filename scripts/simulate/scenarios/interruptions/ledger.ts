/**
 * Plays the paid service, records what the handlers see, and checks the guarantees that hold for every program:
 *
 * - A step is called again only if it was in flight at a crash, or if it failed and the handler asked for a retry.
 * - A step with `retries` makes exactly that many more calls before the handler sees its error, and none of them early.
 * - A step keeps its idempotency key, and a call gets only its own value or error, the same in every attempt.
 * - The winner of a race stays the same once a later call has begun.
 * - Only an unlisted class makes a replay take another path, and that replay pays for nothing.
 * - A client that discards its output when `attempt` changes has each token once.
 *
 * `wait-ledger.ts` and `undo-ledger.ts` have the guarantees of waits and of `undo`.
 *
 * It also compares each job with the prediction of `reference.ts`, if there is one. A job is exempt once a call has
 * lost its identity in the one way that the manual warns of. See `numbering.ts`.
 */

import { isDeepStrictEqual } from 'node:util'
import { MeshError, RemoteError } from '../../../../protocols/errors.ts'
import type { JobUpdate } from '../../../../src/index.ts'
import { REPLAYED_AGAIN } from '../../../../src/jobs/core/run/residency.ts'
import { Violation } from '../../violation.ts'
import type { Call, Caught, Ending, Notification, Observer } from './interpreter.ts'
import { isRenumbered, type NumberedCall, Numbering } from './numbering.ts'
import type { ObservedAttempt } from './observed.ts'
import {
  announcementOf,
  fails,
  isWithin,
  type JobData,
  type PaidStep,
  type Place,
  tokensOf,
  type Wait
} from './program.ts'
import { predict } from './reference.ts'
import { countTry, leastDelay, type Tries } from './tries.ts'
import { UndoLedger } from './undo-ledger.ts'
import { WaitLedger } from './wait-ledger.ts'

/** Far more than the failures of any program. */
const MAX_ASKS = 40
const KEEPS_WINNER = 'a race keeps its winner once a later step has begun'

/** Something that a handler has seen. A crash may undo it until it is known to be stored. */
interface Fact {
  isStored: boolean
  /** Only the step at this path shows that it is stored, and not one in a parallel branch. */
  readonly storedWith?: string | undefined
  /** The job's `asks` before the last attempt that saw it. */
  asks: number
}

interface Payment extends Fact {
  readonly step: PaidStep
  readonly attempt: Attempt
  readonly key: string
  readonly fails: boolean
  /** Counts the calls at this place, without those that repeat a call that was lost in a crash. */
  readonly count: number
  readonly tries: Tries
  /** When the call failed, and whether that was before the end of its attempt. */
  failure?: { readonly at: number; readonly isLive: boolean }
}

export interface Job {
  readonly id: string
  readonly data: JobData
  /** How often its handler has asked for another attempt. */
  ends: number
  /** The same, plus the errors of outer steps with retries, which also run failed calls again. */
  asks: number
  last?: Attempt
  /** A replay has taken the wrong path, because an error had lost its unlisted class. */
  hasDiverged?: boolean
  /** The calls of all its attempts. */
  readonly calls: NumberedCall[]
}

/** Whether a job was compared with a prediction, or why it has none. */
export type Comparison = 'compared' | 'unpredictable' | 'in doubt' | 'renumbered' | 'cancelled' | 'diverged'

/** The records of a run. All maps are by path. */
export class Ledger {
  readonly jobs = new Map<string, Job>()
  readonly payments = new Map<string, Payment>()
  readonly outcomes = new Map<string, Fact & { outcome: unknown; isError: boolean; attempt: Attempt }>()
  /** The races that a timer has won after an error. A replay keeps that entry, even if it gets the error later. */
  readonly winsAfterError: Set<string> = new Set()
  readonly decisions = new Map<string, Fact & { branch: number; isFinal: boolean; attempt: Attempt }>()
  /** The errors that the function of each outer step has thrown. */
  readonly thrown = new Map<string, unknown[]>()
  /** Where each attempt that gave a verdict has ended. */
  readonly verdicts: { readonly job: string; readonly path: string }[] = []
  readonly visits = new Map<string, Attempt>()
  /** The places at which a crash or a retry has left open what an undisturbed job would have done. */
  readonly doubts: string[] = []
  /** The calls to which a retry has given another number. */
  readonly renumbered: string[] = []
  /** The jobs that the client has begun to cancel. */
  readonly cancelled: string[] = []
  readonly waits: WaitLedger = new WaitLedger(this)
  readonly undos: UndoLedger = new UndoLedger(this)
  /** Stored outcomes reach the handlers over a network, so a plain timer can beat one. Its branch must then have no effect. */
  hasRoundTrips = false
  drawDelay: (maxMs: number) => number = () => 0
  isUndoing: (id: string) => boolean = () => false
  /** Called when an attempt starts, and when its handler gets an outcome. */
  onActivity: ((job: Job, isStart: boolean) => void) | undefined
  /** Called after each event that a fault should be able to follow at once. */
  onEvent: ((attempt: ObservedAttempt, isError: boolean) => void) | undefined
  violation: Violation | undefined
  readonly note: (text: string) => void
  readonly now: () => number
  readonly #roots: JobData[] = []
  readonly #exempt = new Set<JobData | undefined>()
  readonly #violated = Promise.withResolvers<void>()

  constructor(note: (text: string) => void, now: () => number) {
    this.note = note
    this.now = now
  }

  /** Resolves at the first violation. */
  get violated(): Promise<void> {
    return this.#violated.promise
  }

  /** Does not throw, because a handler's error would only cause a retry. */
  must(holds: boolean, invariant: string, path: string, details: Record<string, unknown> = {}): void {
    if (!holds && !this.#exempt.has(this.#rootOf(path))) this.violate(invariant, path, details)
  }

  /** For a guarantee that depends on the call's number. */
  mustUnlessRenumbered(holds: boolean, invariant: string, path: string, details?: Record<string, unknown>): void {
    if (!holds && this.renumbered.some((call) => isWithin(path, call))) this.#exempt.add(this.#rootOf(path))
    this.must(holds, invariant, path, details)
  }

  #rootOf(path: string): JobData | undefined {
    return this.#roots.find((root) => isWithin(path, root.path))
  }

  /** No job is exempt from this. */
  violate(invariant: string, path: string, details: Record<string, unknown> = {}): void {
    if (this.violation !== undefined) return
    const program = JSON.stringify(this.#rootOf(path)?.program)
    this.note(`violated at ${path}: ${invariant}`)
    this.violation = new Violation(invariant, { path, ...details, program })
    this.#violated.resolve()
  }

  submitted(data: JobData): void {
    this.#roots.push(data)
  }

  /** `process` names the worker. */
  started(id: string, data: JobData, process: string, signal?: AbortSignal): Attempt {
    const job = this.jobs.get(data.path) ?? { id, data, ends: 0, asks: 0, calls: [] }
    this.mustUnlessRenumbered(job.id === id, 'a child is submitted once', data.path, { id })
    this.jobs.set(data.path, job)
    this.note(`${process} starts ${data.path} as ${id}`)
    job.last = new Attempt(this, job, process, signal)
    this.onActivity?.(job, true)
    return job.last
  }

  parked(id: string, awaited: readonly string[], dueInMs: number): void {
    const attempt = this.jobs.values().find((job) => job.id === id)?.last
    if (attempt?.isLost !== false) return
    attempt.hasParked = true
    this.waits.parked(attempt, awaited, dueInMs)
  }

  isCancelled(path: string): boolean {
    return this.cancelled.some((job) => isWithin(path, job))
  }

  crashed(process: string): void {
    for (const { last } of this.jobs.values()) if (last?.process === process) last.isLost = true
    for (const [path, attempt] of this.visits) if (attempt.isLost) this.doubts.push(path)
  }

  compare(data: JobData, result: unknown, retries: number): Comparison {
    const { path } = data
    if (this.#exempt.has(data)) return 'renumbered'
    if (this.isCancelled(path)) return 'cancelled'
    if (this.doubts.some((doubt) => isWithin(doubt, path))) return 'in doubt'
    const expected = predict(data, {
      branchOf: (at) => this.decisions.get(at)?.branch,
      hasVerdict: (at) => this.verdicts.some((verdict) => isWithin(verdict.path, at) && isWithin(at, verdict.job)),
      endOfWait: (at) => this.outcomes.get(at)?.outcome
    })
    if (expected === undefined) return 'unpredictable'
    for (const step of new Set([...expected.calls.keys(), ...this.payments.keys()])) {
      const calls = { actual: this.payments.get(step)?.count ?? 0, expected: expected.calls.get(step) ?? 0 }
      const isFree =
        !isWithin(step, path) || (calls.expected === 0 && expected.background.some((at) => isWithin(step, at)))
      this.must(isFree || calls.actual === calls.expected, 'a job has the effects of one left alone', step, calls)
    }
    const results = { actual: JSON.stringify(result), expected: JSON.stringify(expected.result) }
    this.must(results.actual === results.expected, 'a job has the result of one left alone', path, results)
    const counts = { actual: retries, expected: expected.retries }
    this.must(retries === expected.retries, 'a job fails as often as one left alone', path, counts)
    return 'compared'
  }

  /** `updates` are all those of a job that has ended. */
  checkProgress(job: Job, updates: readonly JobUpdate[]): void {
    const end = updates.at(-1)
    if (end?.kind !== 'state' || end.state !== 'succeeded') return
    const parts = updates.filter((update) => update.kind === 'progress')
    const shown = parts.slice(parts.findLastIndex(({ attempt }) => attempt !== parts.at(-1)!.attempt) + 1)
    const result = JSON.stringify(end.job.result)
    for (const [path, { step, attempt, fails }] of this.payments) {
      if (attempt.job !== job) continue
      const own = shown.filter(({ progress }) => String(progress).startsWith(`${path} `))
      const actual = own.map(({ progress }) => progress)
      const isComplete = this.outcomes.get(path)?.attempt === job.last || result.includes(`"${path}"`)
      const tokens = fails && step.failsSilently ? [] : tokensOf(step, path)
      const expected = tokens.slice(0, isComplete ? undefined : actual.length)
      this.must(isDeepStrictEqual(actual, expected), 'a client sees each token once', path, { actual, expected })
      const isNamed = own.every((part) => part.step?.includes(step.name))
      this.must(isNamed, 'a part of progress names its step', path, { own })
    }
    for (const path of this.waits.announcedBy(job)) {
      const count = shown.filter(({ progress }) => progress === announcementOf(path)).length
      const least = Number(this.outcomes.get(path)?.attempt === job.last)
      this.must(count >= least && count <= 1, 'a client sees the progress before a wait once', path, { count })
    }
  }
}

/** Observes one call of a handler. */
export class Attempt implements Observer {
  readonly job: Job
  readonly process: string
  /** Its worker has crashed, perhaps before the voters knew how it ended. */
  isLost = false
  hasParked = false
  readonly #ledger: Ledger
  #asks: number
  /** What the handler has seen, in order, and how much of it came before each call. */
  readonly #facts: Fact[] = []
  readonly #factsBefore = new Map<string, number>()
  /** `#asks` at each call. */
  readonly #asksBefore = new Map<string, number>()
  /** The same by identity, because a call may get its outcome after its outer step has repeated it. */
  readonly #asksAt = new WeakMap<Call, number>()
  /** `#asks` before each outer step failed. Until its retry begins, its nested calls belong to the failed try. */
  readonly #failedOuters = new Map<string, number>()
  readonly #paid = new Set<string>()
  readonly #numbering = new Numbering()
  readonly #signal: AbortSignal | undefined
  /** The replay for an undo counts as over from its start, because it may get the outcomes of earlier attempts. */
  #isOver: boolean
  #hasDiverged = false
  /** The calls to which a timer has led only because a round trip was slow. */
  readonly #overtaking = new Set<string>()

  constructor(ledger: Ledger, job: Job, process: string, signal: AbortSignal | undefined) {
    this.#signal = signal
    this.#ledger = ledger
    this.job = job
    this.process = process
    this.#asks = job.asks
    this.#isOver = ledger.isUndoing(job.id)
  }

  /** A branch that outlives the attempt sees errors that no call threw, and cannot act on them. */
  get #isLive(): boolean {
    const isCancelled = this.#signal?.aborted === true && this.#ledger.isCancelled(this.job.data.path)
    const isRestarted = this.#signal?.reason === REPLAYED_AGAIN.error
    return !this.#isOver && !this.isLost && !isCancelled && !isRestarted
  }

  called(call: Call): void {
    const { path, name } = call
    const numbered = this.#numbering.called(call, this.#asks)
    if (!call.isKnownByData && this.job.calls.some((earlier) => isRenumbered(earlier, numbered)))
      this.#ledger.renumbered.push(path)
    this.job.calls.push(numbered)
    if (!this.#isLive) return
    this.#ledger.note(`${this.process} calls ${path} as ${name}`)
    this.#factsBefore.set(path, this.#facts.length)
    const failed = this.#failedOuters
      .entries()
      .flatMap(([outer, asks]) => (isWithin(path, `${outer}.body`) ? [asks] : []))
    const asks = Math.min(this.#asks, ...failed)
    this.#asksBefore.set(path, asks)
    this.#asksAt.set(call, asks)
  }

  delayOf(path: string, maxMs: number): number {
    const ms = this.#ledger.drawDelay(maxMs)
    this.#ledger.note(`${this.process} delays ${path} by ${ms} ms`)
    return ms
  }

  misjudged(path: string): void {
    const ledger = this.#ledger
    const payment = ledger.payments.get(path)
    const isExplained = payment?.step.isUnlisted === true && payment.attempt !== this
    ledger.must(isExplained, 'only a replayed error of an unlisted class loses its class', path)
    ledger.note(`${this.process} does not recognise the error of ${path}`)
    this.#isOver = this.#hasDiverged = this.job.hasDiverged = true
  }

  pay(step: PaidStep, place: Place, key: string): boolean {
    const ledger = this.#ledger
    const { path } = place
    if (this.isLost) return false
    const last = ledger.payments.get(path)
    ledger.must(!this.#hasDiverged, 'a replay that has diverged pays for nothing', path)
    this.#checkBranch(path)
    if (last === undefined) ledger.waits.asked(path)
    const mayBeLost = last?.attempt.isLost === true && !last.isStored
    const isRetry = last?.fails === true && this.job.asks > last.asks
    const isOwnRetry = last?.fails === true && last.tries.least <= (step.retries ?? 0)
    const invariant = 'only a step in flight at a crash repeats, or a failed one that the handler retries'
    ledger.mustUnlessRenumbered(last === undefined || mayBeLost || isRetry || isOwnRetry, invariant, path, {
      hadFailed: last?.fails
    })
    if (last?.fails && last.key !== key && ledger.undos.hasReturnedLate(last.key)) ledger.undos.replaced(last.key)
    else ledger.mustUnlessRenumbered((last?.key ?? key) === key, 'a step keeps its idempotency key', path)
    const other = ledger.payments.entries().find(([at, payment]) => at !== path && payment.key === key)?.[0]
    ledger.mustUnlessRenumbered(other === undefined, 'no two steps share an idempotency key', path, { other })
    const mayHaveCounted = mayBeLost && last.failure !== undefined
    if ((mayBeLost && isRetry) || (mayHaveCounted && isOwnRetry)) ledger.doubts.push(path)
    const isCertain = !mayBeLost && last?.failure?.isLive === true
    if (isCertain) this.#checkDelay(path, last)
    const tries = countTry(step, last?.tries, { isCertain, mayHaveCounted: !mayBeLost || mayHaveCounted, isRetry })
    const count = (last?.count ?? 0) + (mayBeLost && !isRetry ? 0 : 1)
    const payment = { step, key, count, tries, fails: fails(step, place, count - 1) }
    ledger.payments.set(path, { ...payment, attempt: this, asks: this.#asks, isStored: false })
    this.#paid.add(path)
    ledger.undos.paid(this, step, path, key)
    ledger.note(`${this.process} pays for ${path}${payment.fails ? ', which will fail' : ''}`)
    for (const fact of this.#facts.slice(0, this.#factsBefore.get(path) ?? 0))
      fact.isStored ||= (fact.storedWith ?? path) === path
    ledger.onEvent?.(this, false)
    return payment.fails
  }

  #checkBranch(path: string): void {
    this.#ledger.must(!this.#overtaking.values().some((call) => isWithin(path, call)), KEEPS_WINNER, path)
  }

  #checkDelay(path: string, { step, tries, failure }: Payment): void {
    const delay = { actual: this.#ledger.now() - failure!.at, least: leastDelay(step, tries) }
    this.#ledger.mustUnlessRenumbered(delay.actual >= delay.least, 'a step waits before its own retry', path, delay)
  }

  failed({ path }: Call): void {
    const ledger = this.#ledger
    const payment = ledger.payments.get(path)
    if (payment?.attempt !== this || this.isLost) return
    payment.failure = { at: ledger.now(), isLive: this.#isLive }
    if (!payment.step.retries) return
    ledger.note(`${this.process} fails try ${payment.tries.least} of ${path}`)
    ledger.onEvent?.(this, true)
  }

  waits(wait: Wait, place: Place, rivals: readonly string[]): void {
    if (!this.isLost) this.#ledger.waits.begun(this, wait, place, rivals)
  }

  returned({ path }: Call): void {
    this.#ledger.undos.returned(this, path)
  }

  returnedLate({ path }: Call, key: string): void {
    this.#ledger.undos.returnedLate(this, path, key)
  }

  undo(path: string, value: unknown, key: string): boolean {
    if (this.isLost) return false
    if (this.#ledger.undos.hasReturnedLate(value)) {
      const payment = this.#ledger.payments.get(path)!
      this.#ledger.must(payment.fails || payment.key !== value, 'a late undo spares a retry that has succeeded', path)
      this.#ledger.undos.undoneLate(this, path, value)
      return false
    }
    if (!this.#paid.has(path)) return this.#ledger.undos.begun(this, path, value, key)
    this.#ledger.must(!this.#isLive, 'only a step that outlasts its attempt is undone by that attempt', path)
    this.#ledger.undos.unstored(this, path, value)
    return false
  }

  undone(path: string): void {
    if (!this.isLost) this.#ledger.undos.ended(this, path)
  }

  entered(call: Call): void {
    this.#numbering.entered(call)
    this.#failedOuters.delete(call.path)
  }

  isFirstVisit(path: string): boolean {
    const { visits } = this.#ledger
    if (visits.has(path) || !this.#isLive) return false
    visits.set(path, this)
    return true
  }

  threw({ path }: Call, error: unknown, hasRetries: boolean): void {
    const { thrown } = this.#ledger
    // A step that outlives its attempt may still store an error, but never one that only reports that end.
    const reportsEnd = error instanceof MeshError && !(error instanceof RemoteError) && error.code !== 'ERR_TIMEOUT'
    if (!this.#isLive && reportsEnd) return
    thrown.set(path, [...(thrown.get(path) ?? []), fieldsOf(error)])
    if (!hasRetries || this.isLost) return
    this.#failedOuters.set(path, this.#asks)
    this.#asks = ++this.job.asks
    this.#ledger.note(`${this.process} fails the outer step ${path}`)
    this.#ledger.onEvent?.(this, true)
  }

  settled(call: Call, result: PromiseSettledResult<unknown>): void {
    if (!this.#isLive) return
    const ledger = this.#ledger
    const { path } = call
    if (this.hasParked) ledger.note(`${this.process} continues ${this.job.data.path} without a replay`)
    this.hasParked = false
    this.#checkBranch(path)
    this.#numbering.settled(call, result.status)
    const isError = result.status === 'rejected'
    const outcome = isError ? fieldsOf(result.reason) : result.value
    ledger.note(`${this.process} gets ${isError ? `the error "${result.reason}"` : 'a value'} from ${path}`)
    if (isError)
      ledger.mustUnlessRenumbered(
        this.#hasThrown(call, result.reason),
        'a handler sees only errors that its calls threw',
        path,
        {
          outcome
        }
      )
    else if (call.kind === 'wait') ledger.waits.ended(path, result.value as Notification | null)
    else ledger.mustUnlessRenumbered(this.#hasReturned(call, outcome), 'a call gets its own value', path, { outcome })
    const last = ledger.outcomes.get(path)
    const mayChange = last === undefined || (last.isError && this.#mayUndo(last))
    const details = { outcome, earlier: last?.outcome }
    ledger.must(
      mayChange || isDeepStrictEqual(outcome, last.outcome),
      'every attempt gets the same outcome',
      path,
      details
    )
    const asks = this.#asksAt.get(call) ?? this.#asksBefore.get(path) ?? this.#asks
    const fact = { outcome, isError, attempt: this, asks, isStored: !isError }
    ledger.outcomes.set(path, fact)
    this.#facts.push(fact)
    const payment = ledger.payments.get(path)
    if (payment !== undefined) {
      const { tries, step } = payment
      const mayEnd = !isError || tries.most > (step.retries ?? 0)
      ledger.mustUnlessRenumbered(mayEnd, 'a handler sees the error of a step only after its retries', path, { tries })
      payment.isStored ||= !isError || payment.attempt !== this
      payment.asks = asks
      this.#facts.push(payment)
    }
    ledger.onActivity?.(this.job, false)
    ledger.onEvent?.(this, isError)
  }

  #hasThrown({ kind, path }: Call, error: Caught): boolean {
    const { payments, thrown, jobs } = this.#ledger
    const child = jobs.get(`${path}.job`)
    if (kind === 'child') return child !== undefined && child.ends > 0 && error.child?.id === child.id
    if (kind === 'outer') return thrown.get(path)?.some((own) => isDeepStrictEqual(own, fieldsOf(error))) === true
    const payment = payments.get(path)
    if (payment?.fails !== true) return false
    const { timeout, status } = payment.step
    return timeout === undefined ? error.message === path && error.status === status : error.code === 'ERR_TIMEOUT'
  }

  #hasReturned({ kind, path }: Call, value: unknown): boolean {
    if (kind === 'step') return value === path && this.#ledger.payments.get(path)?.fails === false
    return Array.isArray(value) && (JSON.stringify(value).match(/job-[\w.]+/g) ?? []).every((at) => isWithin(at, path))
  }

  #mayUndo({ asks, isStored, attempt }: Fact & { attempt: Attempt }): boolean {
    return this.job.asks > asks || (attempt.isLost && !isStored)
  }

  decided(path: string, branch: number, mayBeFinal: boolean, storedWith?: string): void {
    // A plain timer still fires after a handover, but the handler's next call never starts.
    if (!this.#isLive || this.#signal?.aborted) return
    const ledger = this.#ledger
    if (storedWith !== undefined && !mayBeFinal) ledger.winsAfterError.add(path)
    const isFinal = mayBeFinal && storedWith === undefined && !ledger.winsAfterError.has(path)
    const last = ledger.decisions.get(path)
    const isRetry = last !== undefined && this.job.asks > last.asks
    const isSame = last?.branch === branch
    ledger.note(`${this.process} follows branch ${branch} of ${path}`)
    if (last !== undefined && !isSame) {
      const mayChange = !last.isStored || (isRetry && !last.isFinal)
      if (!mayChange && storedWith !== undefined && ledger.hasRoundTrips) {
        this.#overtaking.add(storedWith)
        return
      }
      ledger.must(mayChange, KEEPS_WINNER, path, { branch })
      if (isRetry) ledger.doubts.push(path)
    }
    const isKept = isSame && (!isRetry || last.isFinal)
    // An outer step may have failed since the race began, and its retry then runs the race again.
    const began = this.#asksBefore.entries().flatMap(([call, asks]) => (isWithin(call, path) ? [asks] : []))
    const fact = {
      branch,
      storedWith,
      attempt: this,
      asks: Math.min(this.#asks, ...began),
      isStored: isKept && last.isStored,
      isFinal: isFinal || (isKept && last.isFinal)
    }
    ledger.decisions.set(path, fact)
    this.#facts.push(fact)
  }

  ended(how: Ending, path?: string): void {
    if (!this.#isLive) return
    if (path) this.#ledger.verdicts.push({ job: this.job.data.path, path })
    const asks = how !== 'return'
    this.#isOver = true
    if (asks) {
      this.job.asks++
      this.job.ends++
    }
    if (this.job.ends > MAX_ASKS) this.#ledger.violate('a retry runs the step that has failed', this.job.data.path)
    this.#ledger.note(`${this.process} ends ${this.job.data.path} with ${how}`)
    this.#ledger.onEvent?.(this, asks)
  }
}

/** The fields that a stored error keeps. */
function fieldsOf(error: unknown): unknown {
  if (error === undefined) return undefined
  const { name, message, code, status, cause } = error as Error & { code?: string; status?: number }
  return { name, message, code, status, cause: fieldsOf(cause) }
}
