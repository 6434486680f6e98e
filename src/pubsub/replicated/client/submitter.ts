/** Sends replicated publications to the leader, in batches. */

import type { Message } from '../../../../protocols/envelope/message.ts'
import { MeshError, meshErrorOf } from '../../../../protocols/errors.ts'
import { BatchWriter } from '../../../../protocols/publish-subscribe/codec.ts'
import { OWN_ID } from '../../../../protocols/replicated-topics/call-codec.ts'
import { MAX_ITEMS } from '../../../../protocols/replicated-topics/constants.ts'
import type { Call, PublishReply } from '../../../../protocols/replicated-topics/messages.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import { DEFAULT_TIMEOUT_MS, type LeaderClient } from '../../../consensus/paged/leader-client.ts'
import type { Publication } from '../../common/publication.ts'

/** A call is closed at about this size, counted with every message's attributes. */
const CALL_BYTES = 262_144
const MAX_PENDING_BYTES = 64 * 2 ** 20
/** The estimated memory of a pending publication, beyond its bytes. */
const PENDING_OVERHEAD = 256
const STALL_CHECK_MS = 250

export interface Stored {
  readonly sequence: number
  /** Whether an earlier `publish()` had stored it. */
  readonly isDuplicate: boolean
  readonly queues: PublishReply['queues']
}

/** A publication on its way. Exactly one of its callbacks is called. */
export interface Submission {
  readonly message: Pick<Message, 'id'>
  readonly publication: Publication
  readonly hasOwnId: boolean
  /** When the default timeout starts, in monotonic ms. Infinity if the caller has set one. */
  readonly since: number
  /** Called in the order of submission. */
  stored(stored: Stored): void
  failed(error: unknown): void
  state: 'queued' | 'sent' | 'settled'
}

/**
 * Invariant: one call is open at a time, and it is repeated unchanged. The log therefore has a node's publications in
 * order, and each once.
 */
export class Submitter {
  /** The publications that are not stored yet. */
  pending = 0
  /** Called with the first sequence number of each stored call. */
  readonly listeners = new Set<(first: number) => void>()
  readonly #clock: Clock
  readonly #leader: LeaderClient<Call>
  readonly #newSession: () => number
  readonly #batch = new BatchWriter({ compact: true })
  /** The submissions before `#head` have been taken. */
  #queue: Submission[] = []
  #head = 0
  #call: readonly Submission[] | undefined
  /** The most submissions in the next call. */
  #maxItems = MAX_ITEMS
  #session: number | undefined
  #serial = 0
  #pendingBytes = 0
  #scheduled = false
  #timer: Timer | undefined
  /** When the leader last answered, in monotonic ms. */
  #answeredAt = Number.NEGATIVE_INFINITY

  constructor(clock: Clock, leader: LeaderClient<Call>, newSession: () => number) {
    this.#clock = clock
    this.#leader = leader
    this.#newSession = newSession
  }

  /** Throws `ERR_QUEUE_FULL`. */
  submit(submission: Submission): void {
    if (this.#pendingBytes >= MAX_PENDING_BYTES) {
      const problem = `${this.pending} replicated publications are still on their way to the control plane.`
      throw new MeshError('ERR_QUEUE_FULL', `${problem} Await publish() before publishing more.`)
    }
    this.#queue.push(submission)
    this.pending++
    this.#pendingBytes += submission.publication.bytes.length + PENDING_OVERHEAD
    this.#schedule()
    this.#timer ??= this.#clock.after(STALL_CHECK_MS, () => this.#checkStall())
  }

  #schedule(): void {
    if (this.#scheduled || this.#call !== undefined) return
    this.#scheduled = true
    this.#clock.endOfTurn(() => {
      this.#scheduled = false
      void this.#send()
    })
  }

  async #send(): Promise<void> {
    const leader = this.#leader
    // Nothing is taken while there is no group, so that a publication that fails meanwhile is known not to be stored.
    this.#call = []
    for (let failures = 1; this.pending > 0 && !leader.hasTarget; failures++) await leader.pause(failures)
    const taken = (this.#call = this.#take())
    const body = this.#batch.finish()
    this.#batch.clear()
    const call: Call = { op: 'publish', session: (this.#session ??= this.#newSession()), serial: ++this.#serial }
    for (let failures = 1; taken.some(({ state }) => state === 'sent'); failures++) {
      try {
        this.#settle(taken, (await leader.attempt(call, body)) as PublishReply)
      } catch (error) {
        if (leader.isTransient(error)) await leader.pause(failures)
        else for (const submission of taken) this.fail(submission, error)
      }
    }
    this.#call = undefined
    if (this.pending > 0) this.#schedule()
  }

  /** Moves the next submissions into `#batch`. */
  #take(): Submission[] {
    const [queue, batch] = [this.#queue, this.#batch]
    const taken: Submission[] = []
    for (; this.#head < queue.length && taken.length < this.#maxItems; this.#head++) {
      const submission = queue[this.#head]!
      const { publication, hasOwnId, state } = submission
      const { topic, bytes } = publication
      if (state === 'settled') continue
      if (taken.length > 0 && batch.length + bytes.length > CALL_BYTES) break
      batch.add(topic, bytes, hasOwnId ? OWN_ID : undefined)
      submission.state = 'sent'
      taken.push(submission)
    }
    this.#maxItems = MAX_ITEMS
    if (2 * this.#head >= queue.length) {
      this.#queue = queue.slice(this.#head)
      this.#head = 0
    }
    return taken
  }

  #settle(taken: readonly Submission[], { first, exceptions, queues, again = [] }: PublishReply): void {
    // They were refused only together with another topic's publications, so they get a call of their own.
    const retried = again.map((index) => taken[index]!).filter(({ state }) => state === 'sent')
    for (const submission of retried) submission.state = 'queued'
    if (retried.length > 0) {
      this.#queue.splice(this.#head, 0, ...retried)
      this.#maxItems = retried.length
    }
    const outcomes = new Map(exceptions)
    let next = first
    this.#answeredAt = this.#clock.monotonic()
    for (const listener of this.listeners) listener(first)
    for (const [index, submission] of taken.entries()) {
      const outcome = outcomes.get(index) ?? next++
      if (submission.state === 'queued') continue
      if (typeof outcome !== 'number') this.fail(submission, meshErrorOf(outcome.code, outcome.message))
      else if (this.#end(submission)) submission.stored({ sequence: outcome, isDuplicate: outcomes.has(index), queues })
    }
  }

  fail(submission: Submission, error: unknown): void {
    if (this.#end(submission)) submission.failed(error)
  }

  /** Fails it with an error that says whether it may have been stored. */
  abandon(submission: Submission, cause = this.#leader.unavailable()): void {
    const { message, state, hasOwnId } = submission
    const { id } = message
    const retry = hasOwnId ? `Publish it again with the id "${id}".` : 'Pass an "id" to make a retry safe.'
    const outcome =
      state === 'queued' ? 'The publication was not stored.' : `The publication may have been stored. ${retry}`
    const options = { details: { ...cause.details, id }, cause: cause.cause }
    this.fail(submission, new MeshError(cause.code as 'ERR_NO_QUORUM', `${cause.message} ${outcome}`, options))
  }

  #end(submission: Submission): boolean {
    if (submission.state === 'settled') return false
    submission.state = 'settled'
    this.pending--
    this.#pendingBytes -= submission.publication.bytes.length + PENDING_OVERHEAD
    return true
  }

  #unsettled(): Submission[] {
    return [...(this.#call ?? []), ...this.#queue.slice(this.#head)].filter(({ state }) => state !== 'settled')
  }

  /** The default timeout runs only while the leader does not answer, so a long queue of publications does not fail. */
  #checkStall(): void {
    const limit = this.#clock.monotonic() - DEFAULT_TIMEOUT_MS
    const overdue = this.#answeredAt <= limit ? this.#unsettled().filter(({ since }) => since <= limit) : []
    const cause = overdue.length > 0 ? this.#leader.unavailable() : undefined
    for (const submission of overdue) this.abandon(submission, cause)
    this.#timer = this.pending === 0 ? undefined : this.#clock.after(STALL_CHECK_MS, () => this.#checkStall())
  }

  stop(reason: MeshError): void {
    this.#timer?.cancel()
    for (const submission of this.#unsettled()) this.abandon(submission, reason)
  }
}
