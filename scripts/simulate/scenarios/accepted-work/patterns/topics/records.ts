/** What the program has seen of its publications and subscriptions. The checks read nothing else. */

import type { Process } from '../../process.ts'
import type { ReaderPlan } from './reader-plan.ts'

export type Mode = 'plain' | 'at-least-once' | 'durable' | 'replicated' | 'total'

export interface Publication {
  readonly id: number
  readonly topic: string
  readonly mode: Mode
  readonly by: Process
  /** The id of the first publication of its burst. */
  readonly burst: number
  /** How often a handler may still publish a successor. */
  readonly hops: number
  readonly calledAt: number
  /** The readers that were ready before the call. */
  readonly owedTo: readonly Reader[]
  /** Those of them that the publisher had had time to learn of. */
  readonly known: readonly Reader[]
  /** `lastId` is the highest id at that moment, so a publication with a higher one came later. */
  resolved?: { readonly at: number; readonly lastId: number }
}

/** One call of `subscribe()`. */
export class Session {
  readonly reader: Reader
  readonly process: Process
  readonly openedAt: number
  readyAt = Number.POSITIVE_INFINITY
  /** When the program called `close()`, or the subscription failed. */
  closingAt = Number.POSITIVE_INFINITY
  closedAt = Number.POSITIVE_INFINITY
  /** The code with which `close()` rejected, or the subscription failed. */
  failure: string | undefined
  /** By storage: the latest time after which the open subscription stayed in contact long enough to hear of everything. */
  readonly heardUntil = new Map<string, number>()

  constructor(reader: Reader, process: Process, now: number) {
    this.reader = reader
    this.process = process
    this.openedAt = now
  }

  get endingAt(): number {
    return Math.min(this.closingAt, this.process.stoppingAt)
  }

  get endedAt(): number {
    return Math.min(this.closedAt, this.process.stoppedAt)
  }

  get isOpen(): boolean {
    return this.endingAt === Number.POSITIVE_INFINITY
  }

  get isReady(): boolean {
    return this.isOpen && this.readyAt < Number.POSITIVE_INFINITY
  }
}

export interface Delivery {
  readonly session: Session
  readonly at: number
  /** Unset while the handler or the loop's body runs, and if it has failed or was cut short. */
  finishedAt?: number
  hasFailed?: boolean
}

/** What a publication must reach once: a subscription, a durable position or a queue group. */
export class Reader {
  readonly plan: ReaderPlan
  readonly sessions: Session[] = []
  /** The latest delivery of each publication. */
  readonly deliveries = new Map<Publication, Delivery>()
  /** The publications that a loop has got, a handler has finished, or a dead letter holds. */
  readonly reached = new Set<Publication>()
  /** The latest publication of each sequence that must stay in order. */
  readonly latest = new Map<string, Publication>()
  /** The processes that have had time to learn of it, and since when. */
  readonly knownBy = new Map<Process, number>()

  constructor(plan: ReaderPlan) {
    this.plan = plan
  }

  /** Whether a publication that begins now must reach it. */
  get isOwed(): boolean {
    return this.sessions.some((one) => (this.plan.isLasting ? Number.isFinite(one.readyAt) : one.isReady))
  }
}

/** An `ERR_GAP` that a loop has thrown, or the dead letter of one. */
export interface Gap {
  readonly plan: ReaderPlan
  readonly on: Process
  /** When the program saw it. */
  readonly at: number
  readonly details: { readonly publisher?: string; readonly reason?: string; readonly group?: string }
}

export class Records {
  readonly publications = new Map<number, Publication>()
  readonly readers: Reader[] = []
  readonly gaps: Gap[] = []

  get sessions(): Session[] {
    return this.readers.flatMap(({ sessions }) => sessions)
  }
}

/** Whether the voters' log holds the publication, and not its publisher's. */
export function isOnVoters({ mode }: Publication): boolean {
  return mode === 'replicated' || mode === 'total'
}

export function describe({ id, mode, topic, by, calledAt, resolved }: Publication): string {
  const end = resolved === undefined ? 'unresolved' : `resolved at ${Math.round(resolved.at)}`
  return `${id} (${mode}) to ${topic} by ${by.name} at ${Math.round(calledAt)}, ${end}`
}
