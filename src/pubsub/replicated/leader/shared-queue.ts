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
import { QueueCharges } from './queue-charges.ts'
import { lastAbsenceOf } from './queue-holds.ts'
import { QueueWindow } from './queue-window.ts'
import type { Term } from './types.ts'

/** What waits for a member's next `pull`. */
interface Outbox {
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
 * Members keep working across a change of leader. They tell the new dispatcher what they hold, and it assigns nothing
 * before all have done so or have lost their lease.
 */
export class SharedQueue {
  readonly session: number
  readonly #term: Term
  readonly #consumer: Consumer
  readonly #isSettled: () => boolean
  readonly #window: QueueWindow
  readonly #charges: QueueCharges
  readonly #group: QueueGroup
  /** The interest is a member's key. */
  readonly #pulls: HeldCalls<string>
  readonly #outboxes = new Map<string, Outbox>()
  /** The group's items, by their bytes. */
  readonly #items = new Map<Uint8Array, StoredPublication>()
  /** What each member has from earlier dispatchers, and those of these publications that have been read. */
  readonly #held = new Map<string, ReadonlySet<number>>()
  readonly #withheld = new Map<number, StoredPublication>()
  /** For `#items`, `#held` and `#withheld`. */
  readonly #backlog: MemoryShare
  /** For the assignments in `#outboxes`. */
  readonly #replies: MemoryShare
  readonly #drops = new Map<QueueDropReason, number>()
  /** The part of the window's `missed` that is in the outboxes. */
  #reportedMissed = 0
  #serial = 0
  /** Monotonic ms. */
  #activeAt: number
  #commitAt = 0
  #readAt = 0
  readonly #wakeUps = new Map<string | undefined, Timer>()
  #filling = false
  #scheduled = false
  #stopped = false

  /** `isSettled` tells whether all members of earlier leaders have reported. */
  constructor(term: Term, consumer: Consumer, isSettled: () => boolean) {
    const { queue } = consumer
    this.#term = term
    this.#consumer = consumer
    this.#isSettled = isSettled
    this.session = randomId(term.rng) + 1
    this.#window = new QueueWindow(term, consumer)
    this.#charges = new QueueCharges(term, consumer)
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
      ejected: (peer, duration) => term.emit({ kind: 'queue-member-ejected', queue, peer, duration }),
      vacanciesChanged: () => {}
    })
  }

  /**
   * It outlasts its members for a while if memory allows, because it knows which publications they crashed on. Then it
   * must be stopped before its next `tick`, or `QueueGroup` would drop the backlog.
   */
  get isAbandoned(): boolean {
    const { clock, limits } = this.#term
    const isOld = clock.monotonic() - this.#activeAt >= limits.queue.retention / 2
    const isEvictable = this.#backlog.room !== 'ample' && !this.#window.isCommitting
    return this.#outboxes.size === 0 && (isOld || isEvictable)
  }

  get queue(): string {
    return this.#consumer.queue
  }

  status(): QueueGroupStatus {
    return this.#group.status(this.#term.clock.monotonic())
  }

  async pull(peer: string, call: Extract<Call, { op: 'pull' }>): Promise<PullReply> {
    const member = memberKey(peer, call.member)
    const outbox = this.#outboxes.get(member) ?? this.#join(peer, call)
    const isCurrent = call.session === this.session
    if (outbox.last !== undefined && (!isCurrent || call.serial < outbox.last.serial)) return outbox.last
    this.#replies.add(-sizeOf(outbox.last?.assignments))
    outbox.last = undefined
    const number = ++outbox.calls
    if (isCurrent && outbox.assignments.length === 0 && !this.#hasGapFor(outbox))
      await this.#pulls.hold(POLL_MS, member)
    this.#term.checkLeading()
    const reply = { session: this.session, after: finishedOf(this.#consumer), run: this.#term.state.table.log.run }
    if (number !== outbox.calls || this.#outboxes.get(member) !== outbox)
      return { ...reply, serial: call.serial, assignments: [] }
    const serial = ++outbox.serial
    const messages = this.#hasGapFor(outbox) ? this.#window.missed - this.#reportedMissed : 0
    if (messages > 0) outbox.gap = { serial, messages }
    this.#reportedMissed += messages
    const gap = messages > 0 ? { reason: this.#window.gapReason, messages } : undefined
    return (outbox.last = { ...reply, serial, assignments: outbox.assignments.splice(0), gap })
  }

  #hasGapFor({ acknowledges, gap }: Outbox): boolean {
    return acknowledges && gap === undefined && this.#window.missed > this.#reportedMissed
  }

  /** A gap that was not seen goes to another member. */
  #endGap(outbox: Outbox | undefined, isSeen: boolean): void {
    if (outbox?.gap === undefined) return
    this.#reportedMissed -= outbox.gap.messages
    if (isSeen) this.#window.missed -= outbox.gap.messages
    outbox.gap = undefined
    if (this.#window.missed > this.#reportedMissed) this.#pulls.wake()
  }

  #join(peer: string, { member, acknowledges, serial }: Extract<Call, { op: 'pull' }>): Outbox {
    const { pattern, queue } = this.#consumer
    const outbox: Outbox = { acknowledges, assignments: [], last: undefined, serial, calls: 0, gap: undefined }
    const delivery = acknowledges ? 'at-least-once' : 'at-most-once'
    this.#outboxes.set(memberKey(peer, member), outbox)
    this.#group.join({ peer, member, pattern, queue, delivery }, this.#term.clock.monotonic())
    this.#window.release()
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
    if (outbox !== undefined) this.#charges.commit(member)
    this.#endGap(outbox, false)
    this.#replies.add(-sizeOf(outbox?.assignments) - sizeOf(outbox?.last?.assignments))
    this.#outboxes.delete(member)
    this.#pulls.wake((waiting) => waiting === member)
    this.#setHeld(member, [])
    this.#schedule()
  }

  async report(peer: string, id: number, { session, seenGap, reports, held, done }: MemberReport): Promise<void> {
    const { state, clock } = this.#term
    const { log } = state.table
    const decoded = session === this.session ? reports.map(decodeReport) : []
    for (const report of decoded) this.#group.report(peer, { ...report, member: id }, clock.monotonic())
    for (const { after: sequence } of done.filter((one) => log.continues(one))) {
      this.#window.finish(sequence)
      this.#charges.delete(sequence)
      this.#takeWithheld(sequence)
    }
    const member = memberKey(peer, id)
    const sequences = held.filter((one) => log.continues(one)).map(({ after }) => after)
    if (session === this.session && this.#consumer.members.has(member)) this.#setHeld(member, sequences)
    this.#schedule()
    const outbox = this.#outboxes.get(member)
    const hasSeenGap = session === this.session && seenGap === outbox?.gap?.serial
    if (hasSeenGap) this.#endGap(outbox, true)
    if (done.length > 0 || hasSeenGap) await this.#window.commit()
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

  #takeWithheld(sequence: number): StoredPublication | undefined {
    const publication = this.#withheld.get(sequence)
    if (this.#withheld.delete(sequence)) this.#backlog.add(-publication!.bytes.length - ITEM_BYTES)
    return publication
  }

  #isHeld(sequence: number): boolean {
    return this.#held.size > 0 && this.#held.values().some((sequences) => sequences.has(sequence))
  }

  /** Reads more of the log if the backlog is short, or if a probe may find good publications behind bad ones. */
  fill(): void {
    const { waiting } = this.#group
    const { bytes, room } = this.#backlog
    const isShort = waiting === 0 || (waiting < LOW_MESSAGES && bytes < LOW_BYTES)
    const hasRoom = isShort ? room !== 'none' : room === 'ample' && this.#group.isProbing(this.#term.clock.monotonic())
    if (this.#filling || this.#stopped || this.#outboxes.size === 0 || !hasRoom || !this.#window.hasMore) return
    if (!this.#isSettled() || this.#term.clock.monotonic() < this.#readAt) return
    this.#filling = true
    void this.#term.reading.run(() => this.#read())
  }

  async #read(): Promise<void> {
    const { clock, emit } = this.#term
    const { room } = this.#backlog
    try {
      if (room === 'none' || this.#stopped) return
      const { publications, evicted } = await this.#window.next(READS[room])
      if (this.#stopped) return
      if (evicted > 0) this.#missed(evicted)
      // A view would keep its whole page in memory.
      for (const publication of publications) this.#admit({ ...publication, bytes: new Uint8Array(publication.bytes) })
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

  #admit(publication: StoredPublication): void {
    const { sequence, bytes } = publication
    if (this.#isHeld(sequence)) {
      this.#withheld.set(sequence, publication)
      this.#backlog.add(bytes.length + ITEM_BYTES)
    } else this.#push(publication)
  }

  #missed(messages: number): void {
    this.#term.emit({ kind: 'queue-dropped', queue: this.#consumer.queue, reason: this.#window.gapReason, messages })
    this.#pulls.wake()
  }

  #push(publication: StoredPublication): void {
    const { topic, bytes, sequence } = publication
    this.#items.set(bytes, publication)
    this.#backlog.add(bytes.length + ITEM_BYTES)
    const charges = this.#window.holds.chargesOf(sequence) ?? this.#charges.get(sequence)
    this.#group.push(topic, bytes, this.#term.clock.monotonic(), () => this.#finish(bytes), charges)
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
    this.#charges.set(publication.sequence, Math.min(charges.retries, most), charges.crashes)
  }

  #finish(bytes: Uint8Array): void {
    const publication = this.#items.get(bytes)
    if (publication === undefined || this.#stopped) return
    this.#unload(bytes)
    this.#window.finish(publication.sequence)
    this.#charges.delete(publication.sequence)
  }

  #unload(bytes: Uint8Array): void {
    this.#items.delete(bytes)
    this.#backlog.add(-bytes.length - ITEM_BYTES)
  }

  #dropped(item: WorkItem, reason: QueueDropReason): void {
    if (reason === 'no-members' && item.declined !== undefined) this.#declined(item)
    else this.#drop(item.bytes, reason)
  }

  #drop(bytes: Uint8Array, reason: QueueDropReason): void {
    this.#drops.set(reason, (this.#drops.get(reason) ?? 0) + 1)
    this.#finish(bytes)
  }

  /** No present member takes the publication. That is no loss unless a former member began it, or may have wanted it. */
  #declined(item: WorkItem): void {
    const { bytes, charges } = item
    const { clock, logTime, limits } = this.#term
    const { sequence, time } = this.#items.get(bytes)!
    // The latest departure may not be committed yet.
    const awaited = logTime() + this.#group.awaitedUntil - clock.monotonic()
    const until = Math.max(awaited, lastAbsenceOf(this.#consumer) + limits.queue.retention)
    if (this.#window.holds.hold(sequence, charges, until, logTime())) this.#unload(bytes)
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
    const letter = addLetter(this.#consumer, publication, { code, reason: event.message, attempts: event.crashes })
    this.#window.commit(letter).catch(() => {})
  }

  #send(member: string, { round, mode, messages }: Omit<QueueAssignment, 'session'>): void {
    const assignments = this.#outboxes.get(member)?.assignments
    if (assignments === undefined || (mode === 'empty' && assignments.at(-1)?.mode === mode)) return
    const tags = messages.flatMap(({ tag, redeliveries }) => [tag, redeliveries])
    const publications = encodePublications(messages.map(({ bytes }) => this.#items.get(bytes)!))
    assignments.push({ round, mode, tags, publications })
    this.#replies.add(publications.length)
    this.#pulls.wake((waiting) => waiting === member)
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
    this.#window.release(this.#term.logTime())
    this.#schedule()
    for (const [reason, messages] of this.#drops)
      emit({ kind: 'queue-dropped', queue: this.#consumer.queue, reason, messages })
    this.#drops.clear()
    const [member] = this.#outboxes.keys()
    if (member !== undefined) this.#charges.commit(member)
    if (!this.#window.hasProgress && now < this.#commitAt) return
    this.#commitAt = now + IDLE_COMMIT_MS
    this.#window.commit().catch(() => {})
  }

  /** The unfinished publications stay in the log. */
  stop(): void {
    this.#stopped = true
    for (const timer of this.#wakeUps.values()) timer.cancel()
    this.#pulls.stop()
    this.#backlog.close()
    this.#replies.close()
    this.#window.holds.close()
  }
}

function sizeOf(assignments: readonly PulledAssignment[] = []): number {
  return assignments.reduce((sum, { publications }) => sum + publications.length, 0)
}
