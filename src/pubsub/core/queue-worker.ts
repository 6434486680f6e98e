/** Subscriber-side state machine that pulls work for one queue group member. */

import type {
  AssignedMessage,
  QueueAssignment,
  QueueOutcome,
  QueueReport
} from '../../../protocols/publish-subscribe/messages.ts'

/** ms after which a prefetched message that no loop has started goes back to its publisher. */
const HOLD_MS = 50
/** ms after which a member stops waiting for one publisher's answer and asks the next. */
const PULL_TIMEOUT_MS = 250
const MAX_PREFETCH = 256

/** One run of one publisher, as a member sees it. */
interface Source {
  readonly peer: string
  readonly session: number
  readonly held: Set<number>
  round: number
  outcomes: [number, QueueOutcome][]
  want: number
  probed: boolean
  /** The publisher is stopping, so unstarted messages are not returned to it. */
  stopping: boolean
  connected: boolean
}

export interface Task extends AssignedMessage {
  readonly publisher: string
  /** Undefined for a message that was sent to all members, which chose this one by hash. */
  readonly source: Source | undefined
}

/**
 * Work-pulling state of one queue group member. It asks one publisher at a time, in rotation, and only while a loop is
 * idle. The prefetch follows the measured time per message.
 *
 * Invariant: every connected publisher has credit, is being asked, or is in `#rotation`.
 */
export class QueueWorker {
  readonly #id: number
  readonly #self: string
  readonly #maxPrefetch: number
  readonly #sources = new Map<string, Source>()
  /** Publishers that have used their credit and may have more work. */
  readonly #rotation = new Set<Source>()
  readonly #unreported = new Set<Source>()
  #tasks: Task[] = []
  #pull: { source: Source; until: number } | undefined
  #prefetch = 1
  #returnAt = Number.POSITIVE_INFINITY
  #lastStart = Number.NEGATIVE_INFINITY
  state: QueueReport['state'] = 'active'
  /** Size of the unstarted tasks. */
  bytes = 0

  constructor(id: number, self: string, maxPrefetch: number) {
    this.#id = id
    this.#self = self
    this.#maxPrefetch = Math.min(maxPrefetch, MAX_PREFETCH)
  }

  get unstarted(): readonly Task[] {
    return this.#tasks
  }

  /** When `flush` must be called next. */
  get due(): number {
    return Math.min(this.#returnAt, this.#pull?.until ?? Number.POSITIVE_INFINITY)
  }

  assigned(peer: string, { session, round, mode, messages }: QueueAssignment, now: number): void {
    const source = this.#source(peer, session)
    if (round < source.round) return
    source.round = round
    source.connected = true
    source.probed ||= mode === 'probe'
    source.stopping ||= mode === 'handover'
    if (this.#pull?.source === source) this.#pull = undefined
    if (mode === 'empty') return
    this.#rotation.add(source)
    this.#unreported.add(source)
    for (const message of messages) {
      const task = { ...message, publisher: peer, source }
      source.held.add(task.tag)
      if (this.#stateFor(source) === 'active') this.add(task)
      else this.settle(task, 'returned')
    }
    this.#returnAt = Math.min(this.#returnAt, now + HOLD_MS)
  }

  add(task: Task): void {
    this.#tasks.push(task)
    this.bytes += task.bytes.length
  }

  start(now: number): Task | undefined {
    const task = this.#tasks.shift()
    if (task === undefined) return undefined
    this.bytes -= task.bytes.length
    this.#lastStart = now
    return task
  }

  /** Sizes the prefetch so that a batch takes half of `HOLD_MS`. It at most doubles from one batch to the next. */
  measured(duration: number): void {
    const fitting = Math.floor(HOLD_MS / 2 / duration)
    this.#prefetch = Math.max(1, Math.min(this.#prefetch + 1, fitting, this.#maxPrefetch))
    // A loop that blocks the event loop gives the timer no chance to run.
    if (duration > HOLD_MS) this.returnUnstarted()
  }

  settle(task: Task, outcome: Exclude<QueueOutcome, 'held'>): void {
    const { source, tag } = task
    if ((outcome === 'failed' || outcome === 'interrupted') && !this.#canReturn(task)) {
      this.#tasks.unshift({ ...task, redelivered: true })
      this.bytes += task.bytes.length
    } else if (source !== undefined) {
      source.held.delete(tag)
      source.outcomes.push([tag, outcome])
      this.#unreported.add(source)
    }
  }

  returnUnstarted(): void {
    const tasks = this.#tasks
    this.#tasks = []
    this.bytes = 0
    this.#returnAt = Number.POSITIVE_INFINITY
    for (const task of tasks) {
      if (this.#canReturn(task)) this.settle(task, 'returned')
      else this.add(task)
    }
  }

  /**
   * Returns unstarted tasks to their publishers and discards those that cannot go back. Returns how many it discarded.
   */
  close(): number {
    this.state = 'closed'
    this.returnUnstarted()
    this.bytes = 0
    return this.#tasks.splice(0).length
  }

  /** The publisher's link closed. Outcomes are kept until it sends again. */
  unlinked(peer: string): void {
    const source = this.#sources.get(peer)
    if (source === undefined) return
    source.connected = false
    this.#rotation.delete(source)
    if (this.#pull?.source === source) this.#pull = undefined
  }

  /** The publisher is gone. Its unstarted tasks stay here. */
  forget(peer: string): void {
    this.unlinked(peer)
    this.#sources.delete(peer)
  }

  /** Returns the reports to send now, given the number of idle loops. */
  flush(idle: number, now: number): [peer: string, report: QueueReport][] {
    const isSlow = now - this.#lastStart > HOLD_MS
    if (now >= this.#returnAt || isSlow || this.#tasks.length === 0) this.returnUnstarted()
    if (this.#pull !== undefined && now >= this.#pull.until) this.#pull = undefined
    if (idle > 0 && this.#pull === undefined) this.#ask(idle, now)
    const sources = [...this.#unreported].filter(({ connected }) => connected)
    this.#unreported.clear()
    return sources.map((source) => [source.peer, this.#report(source)])
  }

  #ask(idle: number, now: number): void {
    const source = this.#rotation.values().find((one) => this.#stateFor(one) === 'active')
    if (source === undefined) return
    source.want = Math.min(idle * this.#prefetch, this.#maxPrefetch)
    this.#rotation.delete(source)
    this.#unreported.add(source)
    this.#pull = { source, until: now + PULL_TIMEOUT_MS }
  }

  #report(source: Source): QueueReport {
    const { session, round, want, probed, outcomes } = source
    if (probed) for (const tag of source.held) outcomes.push([tag, 'held'])
    source.outcomes = []
    source.want = 0
    source.probed = false
    return { session, member: this.#id, round, state: this.#stateFor(source), want, complete: probed, outcomes }
  }

  /** A draining node still works on its own publications if no other member can. */
  #stateFor({ peer }: Source): QueueReport['state'] {
    return this.state === 'draining' && peer === this.#self ? 'active' : this.state
  }

  #canReturn({ source }: Task): boolean {
    return source?.connected === true && !source.stopping
  }

  #source(peer: string, session: number): Source {
    const known = this.#sources.get(peer)
    if (known?.session === session) return known
    this.forget(peer)
    const source: Source = {
      peer,
      session,
      held: new Set(),
      round: 0,
      outcomes: [],
      want: 0,
      probed: false,
      stopping: false,
      connected: true
    }
    this.#sources.set(peer, source)
    return source
  }
}
