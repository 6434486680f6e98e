/** Subscriber-side state machine that pulls work for one queue group member. */

import type { RetryAdvice } from '../../../../protocols/errors.ts'
import type {
  AssignedMessage,
  QueueAssignment,
  QueueOutcome,
  QueueReport,
  TaggedOutcome
} from '../../../../protocols/publish-subscribe/messages.ts'
import type { Cursor } from '../../../../protocols/replicated-topics/messages.ts'
import { BoundedMap, BoundedSet, MAX_TRACKED_PEERS } from '../../../base/core/collections/bounded-map.ts'
import { NO_JITTER, RETRY_BASE } from '../../../base/core/retry.ts'
import { Charges, type Failure, STALL_LIMIT_MS } from '../../../delivery/core/failure-policy.ts'
import { publicationPolicy, type QueueGroupLimits, type Settled } from '../../core/queue-types.ts'

/** ms after which a prefetched message that no loop has started goes back to its publisher. */
const HOLD_MS = 50
/** ms after which a member stops waiting for one publisher's answer and asks the next. */
const PULL_TIMEOUT_MS = 250
const MAX_PREFETCH = 256
/** ms without a loop after which a member tells publishers not to keep retries for it. */
const UNREAD_MS = 5_000
/** Bounds the failure counts of messages that cannot go back to a publisher. */
const MAX_CHARGED = 4_096

/** One process of one publisher, as a member sees it. */
interface Source {
  readonly peer: string
  readonly session: number
  readonly held: Set<number>
  round: number
  /** Outcomes that the publisher may not have received. The first `reported` were sent, and a probe repeats them. */
  readonly outcomes: TaggedOutcome[]
  reported: number
  /** How many outcomes preceded the latest request. An answer to that request confirms them. */
  requested: number
  /** Tasks that ended unfinished while the publisher was out of contact. They run here again if it never returns. */
  unreturned: Task[]
  /** Set when the publisher is declared dead: until when it may return and adopt the runs. */
  keepUntil: number
  /** Set after a slow transfer, which returning its tasks would repeat. They wait here for as long as it took. */
  slowTransfer: { readonly duration: number; until: number } | undefined
  want: number
  probed: boolean
  /** The publisher is stopping, so unstarted messages are not returned to it. */
  stopping: boolean
  connected: boolean
}

export interface ReceivedAssignment extends QueueAssignment {
  /** The ms that a slow link took from its first byte to its last. */
  readonly travelTime?: number
}

export interface Task extends AssignedMessage {
  readonly publisher: string
  /** Undefined for a replayed dead letter. */
  readonly source?: Source
  /** Set if the task comes from the replicated log. */
  readonly isCommitted?: boolean
  /** Its place in that log. `after` is its sequence number. */
  readonly cursor?: Cursor | undefined
  /** Set if the task replays a dead letter. */
  readonly settled?: Settled | undefined
  /** Set if the task stays in a replicated log, so that it can always be given up. Called when it leaves this member. */
  readonly ended?: (outcome: QueueOutcome) => void
}

type FailedRun = Partial<Pick<Failure, 'delay' | 'advice'>> & Pick<Failure, 'ranMs'>

export interface QueueWorkerPorts {
  /** Whether the group has another member for the topic. */
  hasPeers(topic: string): boolean
  /** The task is not delivered again, and must become a dead letter on this node. */
  gaveUp(task: Task, charges: Charges): void
}

/**
 * Work-pulling state of one queue group member. It asks one publisher at a time, in rotation, and only while a loop is
 * idle. The prefetch follows the measured time per message.
 *
 * A publisher judges the failures of its own messages. The member judges those that cannot go back to a publisher.
 *
 * Invariant: every connected publisher has credit, is being asked, or is in `#rotation`.
 */
export class QueueWorker {
  readonly #id: number
  readonly #self: string
  readonly #maxPrefetch: number
  readonly #limits: QueueGroupLimits
  readonly #ports: QueueWorkerPorts
  /** By publisher and message id. */
  readonly #charges = new BoundedMap<string, Charges>(MAX_CHARGED)
  /** Tasks during a delay that a handler has asked for, and failed ones that cannot go back to a publisher. */
  #delayed: { task: Task; outcome: Exclude<QueueOutcome, 'held'>; until: number; advice: RetryAdvice | undefined }[] =
    []
  #unreadSince: number | undefined
  readonly #sources = new Map<string, Source>()
  /** Publishers that have used their credit and may have more work. */
  readonly #rotation = new Set<Source>()
  readonly #unreported = new Set<Source>()
  readonly #doubted = new BoundedSet<string>(MAX_TRACKED_PEERS)
  #tasks: Task[] = []
  #pull: { source: Source; until: number } | undefined
  #prefetch = 1
  #returnAt = Number.POSITIVE_INFINITY
  #lastStart = Number.NEGATIVE_INFINITY
  state: QueueReport['state'] = 'active'
  /** Size of the unstarted tasks. */
  bytes = 0

  constructor(id: number, self: string, maxPrefetch: number, limits: QueueGroupLimits, ports: QueueWorkerPorts) {
    this.#limits = limits
    this.#ports = ports
    this.#id = id
    this.#self = self
    this.#maxPrefetch = Math.min(maxPrefetch, MAX_PREFETCH)
  }

  get unstarted(): readonly Task[] {
    return this.#tasks
  }

  /** When `flush` must be called next. */
  get due(): number {
    let due = Math.min(this.#returnAt, this.#pull?.until ?? Number.POSITIVE_INFINITY)
    for (const { until } of this.#delayed) due = Math.min(due, until)
    for (const { keepUntil, slowTransfer } of this.#sources.values())
      due = Math.min(due, keepUntil, slowTransfer?.until ?? due)
    return due
  }

  assigned(peer: string, { session, round, mode, messages, travelTime = 0 }: ReceivedAssignment, now: number): void {
    const source = this.#source(peer, session)
    if (round < source.round) return
    source.round = round
    source.connected = true
    source.keepUntil = Number.POSITIVE_INFINITY
    source.unreturned = []
    if (mode === 'work' || mode === 'empty') {
      source.outcomes.splice(0, source.requested)
      source.reported -= source.requested
      source.requested = 0
    }
    source.probed ||= mode === 'probe'
    source.stopping ||= mode === 'handover'
    if (this.#pull?.source === source) this.#pull = undefined
    if (mode === 'empty') return
    if (travelTime > HOLD_MS) source.slowTransfer = { duration: travelTime, until: now + travelTime }
    this.#rotation.add(source)
    this.#unreported.add(source)
    // A slow transfer to the only member would be repeated after every reset, and might never end.
    const isKept = travelTime > HOLD_MS && !messages.some(({ topic }) => this.#ports.hasPeers(topic))
    const mayBeStale = mode === 'work' && this.#doubted.delete(peer) && !isKept
    for (const message of messages) {
      const task = { publisher: peer, ...message, source }
      source.held.add(task.tag)
      if (!mayBeStale && this.#stateFor(source) === 'active') this.add(task)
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

  /** Ends a task that no loop needs to see. It took no time, so the prefetch grows as it does for a fast loop. */
  skip(task: Task, outcome: 'done' | 'declined'): void {
    this.#prefetch = Math.min(this.#prefetch + 1, this.#maxPrefetch)
    this.settle(task, outcome)
  }

  settle(task: Task, outcome: Exclude<QueueOutcome, 'held'>, advice?: RetryAdvice): void {
    const { source, tag } = task
    const isUnfinished = outcome !== 'done' && outcome !== 'declined'
    task.ended?.(outcome)
    if (isUnfinished && task.ended === undefined && !this.#hasPublisher(task)) {
      this.#tasks.unshift(again(task))
      this.bytes += task.bytes.length
    } else if (source === undefined) task.settled?.(outcome === 'done' ? undefined : 'dropped')
    else {
      source.held.delete(tag)
      source.outcomes.push(advice ? [tag, outcome, advice] : [tag, outcome])
      if (isUnfinished && !source.connected) source.unreturned.push(task)
      this.#unreported.add(source)
    }
  }

  /** Keeps the task until then without a loop, and then settles it. */
  defer(task: Task, outcome: Exclude<QueueOutcome, 'held'>, until: number, advice?: RetryAdvice): void {
    this.#delayed.push({ task, outcome, until, advice })
  }

  /** A loop threw on the task, or could not open it (`returned`). `id` is the message's. */
  failed(task: Task, id: string, outcome: 'failed' | 'returned', now: number, run: FailedRun = { ranMs: 0 }): void {
    const { delay, advice, ranMs } = run
    if (task.ended !== undefined || this.#hasPublisher(task)) {
      // The delay of a `nak()` passes here, and replaces the handler's `retryDelay`.
      const passed = delay === undefined ? advice : advice && { ...advice, retryDelay: undefined }
      if (delay) this.defer(task, outcome, now + delay, passed)
      else this.settle(task, outcome, passed)
      return
    }
    const key = `${task.publisher} ${id}`
    const charges = this.#charges.get(key) ?? new Charges()
    this.#charges.touch(key, charges)
    const policy = publicationPolicy(this.#limits.maxRetries, RETRY_BASE, STALL_LIMIT_MS)
    const failure = { advice, delay, ranMs, isDurable: true, isPoolFailing: false }
    const wait = charges.fail(failure, policy, now, NO_JITTER)
    if (wait === undefined) {
      this.#charges.delete(key)
      this.#ports.gaveUp(task, charges)
      if (task.source !== undefined) this.settle(task, 'done')
    } else this.defer(task, 'failed', now + wait)
  }

  /** Ends the retry delays and the waits for dead publishers that are over by `now`. */
  expire(now: number): void {
    for (const source of this.#sources.values()) {
      if (source.slowTransfer !== undefined && now >= source.slowTransfer.until) this.#reviewTransfer(source, now)
      if (now >= source.keepUntil) this.forget(source.peer)
    }
    this.#release(now)
  }

  /** Without another member, a returned task would only travel here again. */
  #reviewTransfer(source: Source, now: number): void {
    const transfer = source.slowTransfer!
    const isOnlyTaker = this.#tasks.some((task) => task.source === source && !this.#ports.hasPeers(task.topic))
    if (isOnlyTaker) transfer.until = now + transfer.duration
    else source.slowTransfer = undefined
  }

  #release(now: number): void {
    if (this.#delayed.length === 0) return
    for (const { task, outcome, until, advice } of this.#delayed) if (now >= until) this.settle(task, outcome, advice)
    this.#delayed = this.#delayed.filter(({ until }) => now < until)
  }

  returnUnstarted(): void {
    const tasks = this.#tasks
    this.#tasks = []
    this.bytes = 0
    this.#returnAt = Number.POSITIVE_INFINITY
    for (const task of tasks) {
      const isKept = this.state === 'active' && task.source?.slowTransfer !== undefined
      if (!isKept && this.#canReturn(task)) this.settle(task, 'returned')
      else this.add(task)
    }
  }

  /** Offers the unstarted tasks whose source has ended to `take`, and keeps those that it refuses. */
  passOrphans(take: (task: Task) => boolean): void {
    this.#tasks = this.#tasks.filter((task) => {
      const { source, ended } = task
      const isOrphan = source !== undefined && ended === undefined && this.#sources.get(source.peer) !== source
      if (!isOrphan || !take(task)) return true
      this.bytes -= task.bytes.length
      return false
    })
  }

  /**
   * Returns unstarted tasks to their publishers and offers orphans to `take`. Discards and returns the rest.
   */
  close(take: (task: Task) => boolean): Task[] {
    this.state = 'closed'
    this.#release(Number.POSITIVE_INFINITY)
    this.returnUnstarted()
    this.passOrphans(take)
    this.bytes = 0
    for (const { settled } of this.#tasks) settled?.('closed')
    return this.#tasks.splice(0)
  }

  /** The publisher's link closed. Outcomes are kept until it sends again. */
  unlinked(peer: string): void {
    const source = this.#sources.get(peer)
    if (source === undefined) return
    source.connected = false
    this.#rotation.delete(source)
    if (this.#pull?.source === source) this.#pull = undefined
  }

  /**
   * The publisher's next assignment may have waited out an outage, and have gone to another member meanwhile. It is
   * therefore returned unstarted. Credit allows only one assignment on its way.
   */
  doubt(peer: string): void {
    this.#doubted.add(peer)
  }

  /** The publisher was declared dead. If it was only cut off, it will ask what became of its messages. */
  lost(peer: string, now: number): void {
    this.unlinked(peer)
    const source = this.#sources.get(peer)
    if (source !== undefined) source.keepUntil = now + this.#limits.retention
  }

  /** The publisher is gone. Its unfinished tasks stay here. */
  forget(peer: string): void {
    this.unlinked(peer)
    for (const task of this.#sources.get(peer)?.unreturned ?? []) this.add(again(task))
    this.#sources.delete(peer)
  }

  /** Returns the reports to send now, given the numbers of idle and busy loops. */
  flush(idle: number, busy: number, now: number): [peer: string, report: QueueReport][] {
    this.#unreadSince = idle + busy > 0 ? undefined : (this.#unreadSince ?? now)
    const isSlow = now - this.#lastStart > HOLD_MS
    if (now >= this.#returnAt || isSlow || this.#tasks.length === 0) this.returnUnstarted()
    if (this.#pull !== undefined && now >= this.#pull.until) this.#pull = undefined
    if (idle > 0 && this.#pull === undefined && this.#mayDefer) this.#ask(idle, now)
    const sources = [...this.#unreported].filter(({ connected }) => connected)
    this.#unreported.clear()
    return sources.map((source) => [source.peer, this.#report(source, now)])
  }

  /** A handler that postpones every message must not move the whole backlog into this member's memory. */
  get #mayDefer(): boolean {
    const bytes = this.#delayed.reduce((sum, { task }) => sum + task.bytes.length, 0)
    return this.#delayed.length < MAX_PREFETCH && bytes < this.#limits.bytes
  }

  #ask(idle: number, now: number): void {
    const source = this.#rotation.values().find((one) => this.#stateFor(one) === 'active')
    if (source === undefined) return
    source.want = Math.min(idle * this.#prefetch, this.#maxPrefetch)
    this.#rotation.delete(source)
    this.#unreported.add(source)
    this.#pull = { source, until: now + PULL_TIMEOUT_MS }
  }

  #report(source: Source, now: number): QueueReport {
    const { session, round, want, probed } = source
    const outcomes = source.outcomes.slice(probed ? 0 : source.reported)
    if (probed) for (const tag of source.held) outcomes.push([tag, 'held'])
    source.reported = source.outcomes.length
    if (want > 0) source.requested = source.reported
    source.want = 0
    source.probed = false
    const isUnread = this.state === 'active' && now - (this.#unreadSince ?? now) >= UNREAD_MS
    const state = isUnread ? 'unread' : this.#stateFor(source)
    return { session, member: this.#id, round, state, want, complete: probed, outcomes }
  }

  /** A draining node still works on its own publications if no other member can. */
  #stateFor({ peer }: Source): QueueReport['state'] {
    return this.state === 'draining' && peer === this.#self ? 'active' : this.state
  }

  #canReturn({ source, ended }: Task): boolean {
    return ended !== undefined || (source?.connected === true && !source.stopping)
  }

  /** Whether the publisher can assign the task again, now or when contact returns. */
  #hasPublisher({ source }: Task): boolean {
    if (source === undefined || source.stopping || this.#sources.get(source.peer) !== source) return false
    return source.connected || this.state !== 'closed'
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
      reported: 0,
      requested: 0,
      unreturned: [],
      keepUntil: Number.POSITIVE_INFINITY,
      slowTransfer: undefined,
      want: 0,
      probed: false,
      stopping: false,
      connected: true
    }
    this.#sources.set(peer, source)
    return source
  }
}

function again(task: Task): Task {
  return { ...task, redeliveries: task.redeliveries + 1 }
}
