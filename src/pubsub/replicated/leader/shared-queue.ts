/** Dispatches the replicated publications of one queue group, with the state machine that a publisher uses. */

import { toRemoteShape } from '../../../../protocols/errors.ts'
import type { QueueAssignment } from '../../../../protocols/publish-subscribe/messages.ts'
import { decodeReport } from '../../../../protocols/publish-subscribe/queue-codec.ts'
import { encodePublications } from '../../../../protocols/replicated-topics/call-codec.ts'
import { POLL_MS } from '../../../../protocols/replicated-topics/constants.ts'
import type {
  Call,
  MemberReport,
  PulledAssignment,
  PullReply,
  StoredPublication
} from '../../../../protocols/replicated-topics/messages.ts'
import type { Timer } from '../../../base/ports.ts'
import { waitingEvent } from '../../common/incident-reporter.ts'
import { randomId } from '../../common/random-id.ts'
import type { QueueDropReason, QueueGroupStatus } from '../../core/queue-types.ts'
import type { WorkItem } from '../../queue/core/queue-backlog.ts'
import { memberKey, type QueueFailure, QueueGroup } from '../../queue/core/queue-group.ts'
import { poisonedEvent } from '../../queue/queue-letters.ts'
import { type Consumer, finishedOf } from '../core/topic-table.ts'
import { HeldCalls } from './held-calls.ts'
import { type MemoryShare, SCARCE_BYTES } from './memory-budget.ts'
import { lastAbsenceOf } from './queue-holds.ts'
import { QueuePositions } from './queue-positions.ts'
import type { QueueWindow } from './queue-window.ts'
import type { Term } from './types.ts'

/** What waits for a member's next `pull`. */
interface Outbox {
  /** The position with the member's pattern. */
  readonly window: QueueWindow
  readonly acknowledges: boolean
  assignments: PulledAssignment[]
  /** It is repeated until a `pull` confirms its serial number. */
  last: PullReply | undefined
  serial: number
  /** Counts the member's calls. Only the latest takes the assignments. */
  calls: number
  /** The gap that a reply has carried, until the member's application has seen it. */
  gap: { readonly serial: number; readonly messages: number } | undefined
}

/** A publication in the dispatcher's memory, and the window that has read it. */
interface Item extends StoredPublication {
  readonly window: QueueWindow
}

/** More is read from the log while fewer publications and bytes than this wait. */
const LOW_MESSAGES = 512
const LOW_BYTES = 8 * 2 ** 20
const READS = { ample: { messages: 1_024, bytes: 2 ** 20 }, scarce: { messages: 32, bytes: SCARCE_BYTES } }
/** The estimated memory of a publication beyond its bytes, and of a sequence number that a member holds. */
const ITEM_BYTES = 512
const HELD_BYTES = 32
/** How often a position that only other topics have moved is committed, and a failed read is repeated. */
const IDLE_COMMIT_MS = 5_000
const READ_RETRY_MS = 1_000

/**
 * One dispatcher serves all patterns of the group, and has each publication once, whichever positions have read it.
 *
 * Members keep working across a change of leader. They tell the new dispatcher what they hold, and it assigns nothing
 * before all have done so or have lost their lease.
 */
export class SharedQueue {
  readonly session: number
  readonly queue: string
  readonly positions: QueuePositions
  readonly #term: Term
  readonly #isSettled: (consumer: Consumer) => boolean
  readonly #group: QueueGroup
  /** The interest is a member's key. */
  readonly #pulls: HeldCalls<string>
  readonly #outboxes = new Map<string, Outbox>()
  /** The group's items, by their bytes, and their sequence numbers. */
  readonly #items = new Map<Uint8Array, Item>()
  readonly #sequences = new Set<number>()
  /** What each member has from earlier dispatchers, and those of these publications that have been read. */
  readonly #held = new Map<string, ReadonlySet<number>>()
  readonly #withheld = new Map<number, Item>()
  /** For `#items`, `#held` and `#withheld`. */
  readonly #backlog: MemoryShare
  /** For the assignments in `#outboxes`. */
  readonly #replies: MemoryShare
  readonly #drops = new Map<QueueDropReason, number>()
  #serial = 0
  /** Monotonic ms. */
  #activeAt: number
  #commitAt = 0
  #readAt = 0
  readonly #wakeUps = new Map<string | undefined, Timer>()
  #filling = false
  #scheduled = false
  #stopped = false

  /** `isSettled` tells whether all members that a position had under earlier leaders have reported. */
  constructor(term: Term, queue: string, isSettled: (consumer: Consumer) => boolean) {
    this.#term = term
    this.queue = queue
    this.#isSettled = isSettled
    this.session = randomId(term.rng) + 1
    this.positions = new QueuePositions(term)
    this.#pulls = new HeldCalls(term.clock)
    this.#backlog = term.budgets.backlogs.share()
    this.#replies = term.budgets.replies.share()
    this.#activeAt = term.clock.monotonic()
    this.#group = new QueueGroup(term.limits.queue, {
      serial: () => ++this.#serial,
      send: (peer, assignment) => this.#send(memberKey(peer, assignment.member), assignment),
      writable: () => this.#replies.room !== 'none',
      distance: (peer) => term.distance(peer),
      isolated: () => false,
      dropped: (item, reason) => this.#dropped(item, reason),
      gaveUp: (item, code) => (code === 'ERR_NO_RESPONDERS' ? this.#declined(item) : this.#gaveUp(item, code)),
      charged: (item) => this.#charged(item),
      dispatchAfter: (delay, purpose) => {
        this.#wakeUps.get(purpose)?.cancel()
        const timer = term.clock.after(delay, () => this.#schedule())
        this.#wakeUps.set(purpose, timer)
      },
      stalled: (reason, messages) => {
        if (reason === 'no-progress' || reason === 'failing') term.emit(waitingEvent(queue, reason, messages))
      },
      ejected: (peer, duration) => term.emit({ kind: 'queue-member-ejected', queue, peer, duration })
    })
  }

  /** It outlasts its members for a while if memory allows, because it knows which publications they crashed on. */
  get isAbandoned(): boolean {
    const { clock, limits } = this.#term
    const isOld = clock.monotonic() - this.#activeAt >= limits.queue.retention / 2
    const isEvictable = this.#backlog.room !== 'ample' && !this.positions.isCommitting
    return this.#outboxes.size === 0 && (isOld || isEvictable)
  }

  get isAtMostOnce(): boolean {
    return this.#outboxes.size > 0 && !this.#group.acknowledges
  }

  status(): QueueGroupStatus {
    return this.#group.status(this.#term.clock.monotonic())
  }

  async pull(key: string, peer: string, call: Extract<Call, { op: 'pull' }>): Promise<PullReply> {
    const member = memberKey(peer, call.member)
    const outbox = this.#outboxes.get(member) ?? this.#join(this.positions.windows.get(key)!, peer, call)
    const { window } = outbox
    const isCurrent = call.session === this.session
    if (outbox.last !== undefined && (!isCurrent || call.serial < outbox.last.serial)) return outbox.last
    this.#replies.add(-sizeOf(outbox.last?.assignments))
    outbox.last = undefined
    const number = ++outbox.calls
    if (isCurrent && outbox.assignments.length === 0 && !this.#hasGapFor(outbox))
      await this.#pulls.hold(POLL_MS, member)
    this.#term.checkLeading()
    const reply = { session: this.session, after: finishedOf(window.consumer), run: this.#term.state.table.log.run }
    if (number !== outbox.calls || this.#outboxes.get(member) !== outbox)
      return { ...reply, serial: call.serial, assignments: [] }
    const serial = ++outbox.serial
    const messages = this.#hasGapFor(outbox) ? window.missed - window.reportedMissed : 0
    if (messages > 0) outbox.gap = { serial, messages }
    window.reportedMissed += messages
    const gap = messages > 0 ? { reason: window.gapReason, messages } : undefined
    return (outbox.last = { ...reply, serial, assignments: outbox.assignments.splice(0), gap })
  }

  #hasGapFor({ window, acknowledges, gap }: Outbox): boolean {
    return acknowledges && gap === undefined && window.missed > window.reportedMissed
  }

  /** A gap that was not seen goes to another member. */
  #endGap(outbox: Outbox | undefined, isSeen: boolean): void {
    if (outbox?.gap === undefined) return
    const { window } = outbox
    window.reportedMissed -= outbox.gap.messages
    if (isSeen) window.missed -= outbox.gap.messages
    outbox.gap = undefined
    if (window.missed > window.reportedMissed) this.#pulls.wake()
  }

  #join(window: QueueWindow, peer: string, { member, acknowledges, serial }: Extract<Call, { op: 'pull' }>): Outbox {
    const { pattern, queue } = window.consumer
    const outbox: Outbox = { window, acknowledges, assignments: [], last: undefined, serial, calls: 0, gap: undefined }
    const delivery = acknowledges ? 'at-least-once' : 'at-most-once'
    this.#outboxes.set(memberKey(peer, member), outbox)
    window.members.add(memberKey(peer, member))
    this.#group.join({ peer, member, pattern, queue, delivery }, this.#term.clock.monotonic())
    this.positions.release()
    this.#schedule()
    return outbox
  }

  /** A member that has closed has reported all that it got, so its other assignments never arrived. */
  leave(member: string, hasCrashed: boolean): void {
    const now = this.#term.clock.monotonic()
    this.#activeAt = now
    this.#group.leave(member, hasCrashed, now)
    if (!hasCrashed) this.#group.recall(member, now)
    const outbox = this.#outboxes.get(member)
    outbox?.window.charges.commit(member)
    outbox?.window.members.delete(member)
    this.#endGap(outbox, false)
    this.#replies.add(-sizeOf(outbox?.assignments) - sizeOf(outbox?.last?.assignments))
    this.#outboxes.delete(member)
    this.#pulls.wakeOne(member)
    this.#setHeld(member, [])
    this.#schedule()
  }

  async report(
    key: string,
    peer: string,
    id: number,
    { session, seenGap, reports, held, done }: MemberReport
  ): Promise<void> {
    const { state, clock } = this.#term
    const { log } = state.table
    const window = this.positions.windows.get(key)!
    const decoded = session === this.session ? reports.map(decodeReport) : []
    for (const report of decoded) this.#group.report(peer, { ...report, member: id }, clock.monotonic())
    for (const { after: sequence } of done.filter((one) => log.continues(one))) {
      window.finishEarly(sequence)
      this.positions.finish(sequence)
      this.#takeWithheld(sequence)
    }
    const member = memberKey(peer, id)
    const sequences = held.filter((one) => log.continues(one)).map(({ after }) => after)
    if (session === this.session && window.consumer.members.has(member)) this.#setHeld(member, sequences)
    this.#schedule()
    const outbox = this.#outboxes.get(member)
    const hasSeenGap = session === this.session && seenGap === outbox?.gap?.serial
    if (hasSeenGap) this.#endGap(outbox, true)
    if (done.length > 0 || hasSeenGap) await this.positions.commit()
  }

  /** A list that grows without room is ignored, so the member's publications may be assigned again. */
  #setHeld(member: string, sequences: readonly number[]): void {
    const before = this.#held.get(member)?.size ?? 0
    this.#backlog.add(-HELD_BYTES * before)
    this.#held.delete(member)
    if (sequences.length > 0 && (sequences.length <= before || this.#backlog.room !== 'none')) {
      const held = new Set(sequences)
      this.#held.set(member, held)
      this.#backlog.add(HELD_BYTES * held.size)
    }
    for (const sequence of this.#withheld.keys()) if (!this.#isHeld(sequence)) this.#push(this.#takeWithheld(sequence)!)
  }

  #takeWithheld(sequence: number): Item | undefined {
    const publication = this.#withheld.get(sequence)
    if (this.#withheld.delete(sequence)) this.#backlog.add(-publication!.bytes.length - ITEM_BYTES)
    return publication
  }

  #isHeld(sequence: number): boolean {
    return this.#held.size > 0 && this.#held.values().some((sequences) => sequences.has(sequence))
  }

  /**
   * A position reads more if the backlog or its own part of it is short, so that the members of one pattern do not hold
   * up the others. It also does if a probe may find good publications behind bad ones.
   */
  #mayRead({ hasMore, loaded }: QueueWindow): boolean {
    const { waiting } = this.#group
    const { bytes, room } = this.#backlog
    if (!hasMore || this.#stopped) return false
    if (waiting === 0 || isShort(waiting, bytes) || isShort(loaded.messages, loaded.bytes)) return room !== 'none'
    return room === 'ample' && this.#group.isProbing(this.#term.clock.monotonic())
  }

  fill(): void {
    if (this.#filling || this.#outboxes.size === 0 || this.#term.clock.monotonic() < this.#readAt) return
    const windows = [...this.positions.windows.values()]
    const due = windows.filter((window) => this.#mayRead(window))
    if (due.length === 0 || !windows.every(({ consumer }) => this.#isSettled(consumer))) return
    this.#filling = true
    // If memory runs out, the positions that have the least have read first.
    void this.#term.reading.run(() => this.#read(due.sort((a, b) => a.loaded.bytes - b.loaded.bytes)))
  }

  async #read(windows: readonly QueueWindow[]): Promise<void> {
    const { clock, emit } = this.#term
    try {
      for (const window of windows) {
        const { room } = this.#backlog
        if (room === 'none' || this.#stopped) break
        const { publications, evicted } = await window.next(READS[room])
        if (this.#stopped) return
        if (evicted > 0) this.#missed(window, evicted)
        for (const publication of publications) this.#admit(window, publication)
      }
      this.#readAt = 0
      this.#schedule()
    } catch (error) {
      const { code, message } = toRemoteShape(error)
      if (this.#readAt === 0) emit({ kind: 'replicated-log-unreadable', code, message })
      this.#readAt = clock.monotonic() + READ_RETRY_MS
    } finally {
      this.#filling = false
    }
  }

  #admit(window: QueueWindow, publication: StoredPublication): void {
    const { sequence, topic, time, publisher } = publication
    if (this.#sequences.has(sequence) || this.#withheld.has(sequence)) return
    // A view would keep its whole page in memory.
    const item = (): Item => ({ sequence, topic, time, publisher, bytes: new Uint8Array(publication.bytes), window })
    if (this.positions.isFinished(publication)) this.positions.finish(sequence)
    else if (this.#isHeld(sequence)) {
      this.#withheld.set(sequence, item())
      this.#backlog.add(publication.bytes.length + ITEM_BYTES)
    } else if (window.members.size > 0 || this.#group.serves(topic)) this.#push(item())
    else this.positions.park(sequence, topic)
  }

  #missed({ gapReason: reason }: QueueWindow, messages: number): void {
    this.#term.emit({ kind: 'queue-dropped', queue: this.queue, reason, messages })
    this.#pulls.wake()
  }

  #push(item: Item): void {
    const { topic, bytes, sequence } = item
    this.#items.set(bytes, item)
    this.#sequences.add(sequence)
    this.#count(item, 1)
    const charges = this.positions.chargesOf(item)
    this.#group.push(topic, bytes, this.#term.clock.monotonic(), () => this.#finish(bytes), charges)
  }

  #count({ bytes, window: { loaded } }: Item, sign: 1 | -1): void {
    const size = sign * (bytes.length + ITEM_BYTES)
    loaded.messages += sign
    loaded.bytes += size
    this.#backlog.add(size)
  }

  /** A new leader must find out again that the pool is failing. One retry is kept for that, so that it costs no item. */
  #charged({ bytes, charges }: WorkItem): void {
    const { clock, limits } = this.#term
    const publication = this.#items.get(bytes)
    if (publication === undefined || charges === undefined) return
    const most = Math.max(
      0,
      (charges.maxRetries ?? limits.queue.maxRetries) - Number(this.#group.isProbing(clock.monotonic()))
    )
    for (const window of this.positions.matching(publication.topic))
      if (window.members.size > 0)
        window.charges.set(publication.sequence, Math.min(charges.retries, most), charges.crashes)
  }

  #finish(bytes: Uint8Array): void {
    const publication = this.#items.get(bytes)
    if (publication === undefined || this.#stopped) return
    this.#unload(bytes)
    this.positions.finish(publication.sequence)
  }

  #unload(bytes: Uint8Array): void {
    const item = this.#items.get(bytes)!
    this.#items.delete(bytes)
    this.#sequences.delete(item.sequence)
    this.#count(item, -1)
  }

  #dropped(item: WorkItem, reason: QueueDropReason): void {
    if (reason === 'no-members') this.#declined(item)
    else this.#drop(item.bytes, reason)
  }

  #drop(bytes: Uint8Array, reason: QueueDropReason): void {
    this.#drops.set(reason, (this.#drops.get(reason) ?? 0) + 1)
    this.#finish(bytes)
  }

  /**
   * No present member takes the publication. It stays in the log if no member's pattern matches it. If all matching
   * members decline it, that is no loss unless a former member began it, or may have wanted it.
   */
  #declined(item: WorkItem): void {
    const { topic, bytes, charges } = item
    const { clock, logTime, limits } = this.#term
    const { sequence, time } = this.#items.get(bytes)!
    // The latest departure may not be committed yet.
    const awaited = logTime() + this.#group.awaitedUntil - clock.monotonic()
    const absences = this.positions.matching(topic).map(({ consumer }) => lastAbsenceOf(consumer))
    const until = Math.max(awaited, Math.max(...absences) + limits.queue.retention)
    if (!this.#group.serves(topic)) {
      this.#unload(bytes)
      this.positions.park(sequence, topic)
    } else if (this.positions.holds.hold(sequence, charges, until, logTime())) this.#unload(bytes)
    else if (charges !== undefined) this.#gaveUp(item, 'ERR_NO_RESPONDERS')
    else if (time < until) this.#drop(bytes, 'filtered')
    else this.#finish(bytes)
  }

  /** One command finishes the publication and stores its dead letter. */
  #gaveUp({ topic, bytes, charges }: WorkItem, code: QueueFailure): void {
    if (this.#stopped) return
    const { codec, emit, addLetter } = this.#term
    const publication = this.#items.get(bytes)!
    const event = poisonedEvent(this.queue, topic, codec.header(bytes, publication.publisher).id, charges!, code)
    emit(event)
    this.#finish(bytes)
    const { consumer } = this.positions.matching(topic).find(({ members }) => members.size > 0) ?? publication.window
    const letter = addLetter(consumer, publication, { code, reason: event.message, attempts: event.crashes })
    this.positions.commit(letter).catch(() => {})
  }

  #send(member: string, { round, mode, messages }: Omit<QueueAssignment, 'session'>): void {
    const assignments = this.#outboxes.get(member)?.assignments
    if (assignments === undefined || (mode === 'empty' && assignments.at(-1)?.mode === mode)) return
    const tags = messages.flatMap(({ tag, redeliveries }) => [tag, redeliveries])
    const publications = encodePublications(messages.map(({ bytes }) => this.#items.get(bytes)!))
    assignments.push({ round, mode, tags, publications })
    this.#replies.add(publications.length)
    this.#pulls.wakeOne(member)
  }

  #schedule(): void {
    if (this.#scheduled) return
    this.#scheduled = true
    this.#term.clock.endOfIteration(() => {
      this.#scheduled = false
      if (this.#stopped) return
      this.#group.dispatch(this.#term.clock.monotonic())
      this.fill()
    })
  }

  tick(): void {
    const { clock, emit } = this.#term
    const now = clock.monotonic()
    this.#group.tick(now)
    this.positions.release(this.#term.logTime())
    this.#schedule()
    for (const [reason, messages] of this.#drops) emit({ kind: 'queue-dropped', queue: this.queue, reason, messages })
    this.#drops.clear()
    const { windows } = this.positions
    for (const { charges, members } of windows.values())
      for (const member of members.values().take(1)) charges.commit(member)
    if (!windows.values().some(({ hasProgress }) => hasProgress) && now < this.#commitAt) return
    this.#commitAt = now + IDLE_COMMIT_MS
    this.positions.commit().catch(() => {})
  }

  /** The unfinished publications stay in the log. */
  stop(): void {
    this.#stopped = true
    for (const timer of this.#wakeUps.values()) timer.cancel()
    this.#pulls.stop()
    this.#backlog.close()
    this.#replies.close()
    this.positions.holds.close()
  }
}

function isShort(messages: number, bytes: number): boolean {
  return messages < LOW_MESSAGES && bytes < LOW_BYTES
}

function sizeOf(assignments: readonly PulledAssignment[] = []): number {
  return assignments.reduce((sum, { publications }) => sum + publications.length, 0)
}
