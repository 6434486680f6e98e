/**
 * Records the notifications and the waits of a run, and checks these guarantees:
 *
 * - A notification is taken by one wait, and not before an older one that the wait or its rivals could have taken.
 * - A stored notification is either taken or still unread, so the loser of a race swallows none.
 * - No sleep or timeout ends early, and a wait takes no notification that was sent after its deadline.
 */

import type { JobRecord } from '../../../../src/index.ts'
import { MAX_UNCERTAINTY_MS } from '../../../../src/jobs/core/run/wait-flow.ts'
import type { Notification } from './interpreter.ts'
import type { MainLedger, ObservedAttempt, ObservedJob } from './observed.ts'
import { namesOf, type Place, type Wait } from './program.ts'

/** A node's wall clock counts whole ms. */
const CLOCK_ERROR_MS = 1

/** The log gives it a time between `sentAt` and `storedAt`. Its data is its id. */
export interface SentNotification {
  readonly id: string
  readonly name: string
  readonly sentAt: number
  storedAt?: number
  /** The path of its wait. */
  takenBy?: string
}

interface BegunWait {
  readonly job: ObservedJob
  readonly wait: Wait
  readonly names: readonly string[]
  readonly rivals: readonly string[]
  /** The deadline counts from the first call at the earliest. */
  readonly earliestDue: number
  /** The attempt that has begun it last. */
  attempt: ObservedAttempt
  /** When an attempt first parked with it, which stores the deadline unless its worker crashes. */
  parked?: { readonly at: number; readonly attempt: ObservedAttempt; readonly dueInMs: number }
  hasEnded: boolean
}

export class WaitLedger {
  /** Called once for each wait that is to get a notification. */
  onBegun: ((job: ObservedJob, name: string, answerMs: number) => void) | undefined
  readonly #ledger: MainLedger
  readonly #waits = new Map<string, BegunWait>()
  readonly #inboxes = new Map<ObservedJob, SentNotification[]>()

  constructor(ledger: MainLedger) {
    this.#ledger = ledger
  }

  /** In the order of the log. The last one may be in flight. */
  inboxOf(job: ObservedJob): SentNotification[] {
    if (!this.#inboxes.has(job)) this.#inboxes.set(job, [])
    return this.#inboxes.get(job)!
  }

  announcedBy(job: ObservedJob): string[] {
    return [...this.#waits].flatMap(([path, begun]) => (begun.job === job && begun.wait.isAnnounced ? path : []))
  }

  begun(attempt: ObservedAttempt, wait: Wait, place: Place, rivals: readonly string[]): void {
    const known = this.#waits.get(place.path)
    if (known !== undefined) known.attempt = attempt
    else {
      const { job } = attempt
      const names = namesOf(wait, place)
      const earliestDue = this.#ledger.now() + (wait.ms ?? Number.POSITIVE_INFINITY) - CLOCK_ERROR_MS
      this.#waits.set(place.path, { job, wait, names, rivals, earliestDue, attempt, hasEnded: false })
      if (wait.answerMs !== undefined && !wait.isAsked) this.onBegun?.(job, names[0]!, wait.answerMs)
    }
    if (!known?.hasEnded) this.#ledger.onEvent?.(attempt, false)
  }

  /** The step at `path` is called for the first time. A wait that it asks for is the first of its siblings. */
  asked(path: string): void {
    const begun = this.#waits.get(path.replace(/\w+$/, '0'))
    if (begun?.wait.isAsked) this.onBegun?.(begun.job, begun.names[0]!, begun.wait.answerMs!)
  }

  /** A parked handler may begin further waits, which are not among the `awaited` names. */
  parked(attempt: ObservedAttempt, awaited?: readonly string[], dueInMs = 0): void {
    const ledger = this.#ledger
    for (const begun of this.#waits.values())
      if (begun.attempt === attempt && (awaited?.includes(begun.names[0]!) ?? true))
        begun.parked ??= { at: ledger.now(), attempt, dueInMs }
    ledger.note(`${attempt.process} parks ${attempt.job.data.path}`)
    ledger.onEvent?.(attempt, true)
  }

  /** The handler has got the outcome. The ledger checks that later attempts get the same. */
  ended(path: string, outcome: Notification | null): void {
    const ledger = this.#ledger
    const begun = this.#waits.get(path)!
    if (begun.hasEnded) return
    begun.hasEnded = true
    const inbox = this.inboxOf(begun.job)
    const taken = inbox.find(({ id, name }) => id === outcome?.data && name === outcome.name)
    ledger.note(`the wait ${path} ${outcome === null ? 'reaches its deadline' : `takes ${outcome.data}`}`)
    if (outcome === null) {
      const earlyMs = begun.earliestDue - ledger.now()
      ledger.must(earlyMs <= 0, 'no sleep or timeout ends early', path, { earlyMs })
    } else this.#take(path, begun, outcome, taken)
    const isEarlier = (other: SentNotification): boolean =>
      taken === undefined ? isStoredBy(other, begun.earliestDue) : inbox.indexOf(other) < inbox.indexOf(taken)
    const waits = [begun, ...begun.rivals.flatMap((rival) => this.#waits.get(rival) ?? [])]
    const isWanted = (other: SentNotification): boolean =>
      waits.some((one) => one.names.includes(other.name) && isStoredBy(other, one.earliestDue))
    const missed = inbox.find((other) => other.takenBy === undefined && isEarlier(other) && isWanted(other))
    ledger.must(missed === undefined, 'the earliest event ends a wait or its race', path, { outcome, missed })
  }

  #take(path: string, begun: BegunWait, outcome: Notification, taken: SentNotification | undefined): void {
    const ledger = this.#ledger
    const { names, parked, wait } = begun
    const isOwn = taken !== undefined && names.includes(taken.name)
    ledger.must(isOwn, 'a wait takes a stored notification with one of its names', path, { outcome })
    if (taken === undefined) return
    ledger.must(taken.takenBy === undefined, 'a notification is taken once', path, { ...taken })
    taken.takenBy = path
    if (parked === undefined || parked.attempt.isLost || wait.ms === undefined) return
    // After a slow read of the leader's clock, a worker stores a later deadline, so that the wait cannot end early.
    const dueInMs = Math.max(wait.ms, Math.min(parked.dueInMs, wait.ms + MAX_UNCERTAINTY_MS))
    const lateMs = taken.sentAt - (parked.at + dueInMs + CLOCK_ERROR_MS)
    ledger.must(lateMs <= 0, 'a wait takes no notification from after its deadline', path, { lateMs })
  }

  /** Call once the job has ended, and no notification is in flight. */
  checkRecord(job: ObservedJob, { state, error, unreadNotifications: unread = 0 }: JobRecord): void {
    const inbox = this.inboxOf(job)
    const untaken = inbox.filter(({ takenBy }) => takenBy === undefined).length
    const isUnobserved = ({ job: owner, wait, names, hasEnded }: BegunWait): boolean =>
      owner === job &&
      names.length > 0 &&
      !hasEnded &&
      (wait.isLoose || state === 'cancelled' || error?.code === 'ERR_REPLAY_DIVERGED')
    const unobserved = [...this.#waits.values()].filter(isUnobserved).length
    const holds = unread <= untaken && unread >= untaken - unobserved
    this.#ledger.must(holds, 'a stored notification is taken or stays unread', job.data.path, { unread, inbox })
  }
}

function isStoredBy({ storedAt }: SentNotification, time: number): boolean {
  return storedAt !== undefined && storedAt < time
}
