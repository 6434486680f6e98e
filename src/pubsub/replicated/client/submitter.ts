/** Sends replicated publications to the leader, in batches. */

import type { Message } from '../../../../protocols/envelope/message/message.ts'
import { MeshError, meshErrorOf } from '../../../../protocols/errors.ts'
import { BatchWriter } from '../../../../protocols/publish-subscribe/codec.ts'
import { OWN_ID } from '../../../../protocols/replicated-topics/call-codec.ts'
import { MAX_ITEMS } from '../../../../protocols/replicated-topics/constants.ts'
import type { Call, PublishReply, QueuePattern } from '../../../../protocols/replicated-topics/messages.ts'
import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { PatternTrie } from '../../../base/core/collections/pattern-trie.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import { DEFAULT_TIMEOUT_MS, type LeaderClient } from '../../../consensus/paged/leader-client.ts'
import { type Submitted, Submitter } from '../../../consensus/paged/submitter.ts'
import type { Publication } from '../../common/publication.ts'

/** A call is closed at about this size, counted with every message's attributes. */
const CALL_BYTES = 262_144
/** A call is also closed at this number of queue groups, which its header lists. */
const CALL_QUEUES = 64
const MAX_PENDING_BYTES = 64 * 2 ** 20
/** The estimated memory of a pending publication, beyond its bytes. */
const PENDING_OVERHEAD = 256
/** How often publications that wait for room in the log are offered again. */
const FULL_RETRY_MS = 250

export interface Stored {
  readonly sequence: number
  /** Whether an earlier `publish()` had stored it. */
  readonly isDuplicate: boolean
}

/** The queue groups that want the topic, as far as this node knows. */
export type QueuesOf = (topic: string) => readonly QueuePattern[]

/** Why a publication waits: the position with this pattern fills the log. */
interface Refusal {
  readonly pattern: string
  readonly error: MeshError
}

/** A publication on its way. Exactly one of its callbacks is called. */
export interface Submission extends Submitted {
  readonly message: Pick<Message, 'id'>
  readonly publication: Publication
  readonly hasOwnId: boolean
  /** Set once it has had to wait for room in the log. */
  refusal?: Refusal
  /** Called in the order of submission. */
  stored(stored: Stored): void
}

/**
 * Invariant: one call is open at a time, and it is repeated unchanged. The log therefore has a node's publications in
 * order, and each once. While the topics of a position wait for room in the log, other topics pass them.
 */
export class TopicSubmitter extends Submitter<Call, Submission> {
  /** Called with the first sequence number of each stored call. */
  readonly listeners = new Set<(first: number) => void>()
  readonly #newSession: () => number
  readonly #queuesOf: QueuesOf
  readonly #batch = new BatchWriter({ compact: true })
  /** The submissions that wait for room in the log, in order, and their refusals by pattern. */
  readonly #waiting = new Set<Submission>()
  #refusals = new PatternTrie<Refusal>()
  /** When a waiting publication of the pattern was last stored, in monotonic ms. */
  readonly #movedAt = new BoundedMap<string, number>(MAX_ITEMS)
  #retry: Timer | undefined
  /** The most submissions in the next call. */
  #maxItems = MAX_ITEMS
  #session: number | undefined
  #serial = 0
  #pendingBytes = 0

  constructor(clock: Clock, leader: LeaderClient<Call>, newSession: () => number, queuesOf: QueuesOf) {
    super(clock, leader, 1)
    this.#queuesOf = queuesOf
    this.#newSession = newSession
  }

  /** Throws `ERR_QUEUE_FULL`. */
  submit(submission: Submission): void {
    this.checkRunning()
    if (this.#pendingBytes >= MAX_PENDING_BYTES) {
      const problem = `${this.pending} replicated publications are still on their way to the control plane.`
      throw new MeshError('ERR_QUEUE_FULL', `${problem} Await publish() before publishing more.`)
    }
    this.#pendingBytes += submission.publication.size + PENDING_OVERHEAD
    this.enqueue(submission)
  }

  /** Also writes the submissions into `#batch`. */
  protected nextCall(): Submission[] {
    const [batch, maxItems] = [this.#batch, this.#maxItems]
    this.#maxItems = MAX_ITEMS
    const call: Submission[] = []
    const queues = new Map<string, QueuePattern>()
    const taken = this.takeWhile((submission) => {
      const { topic, head, rest, size } = submission.publication
      if (this.#refusalOf(topic)) return true
      if (call.length >= maxItems || (call.length > 0 && batch.length + size > CALL_BYTES)) return false
      if (topic !== call.at(-1)?.publication.topic && !this.#addQueues(queues, topic)) return false
      batch.add(topic, rest, submission.hasOwnId ? OWN_ID : undefined, head)
      return call.push(submission) > 0
    })
    for (const submission of taken.length > call.length ? taken : []) {
      const refusal = this.#refusalOf(submission.publication.topic)
      if (refusal !== undefined) this.#wait(submission, refusal)
    }
    return call
  }

  /** Adds the topic's queue groups by name and pattern. Returns false if the call is full. */
  #addQueues(queues: Map<string, QueuePattern>, topic: string): boolean {
    const added = this.#queuesOf(topic).filter((one) => !queues.has(one.join(' ')))
    if (added.length > 0 && queues.size >= CALL_QUEUES) return false
    for (const one of added) queues.set(one.join(' '), one)
    return true
  }

  #refusalOf(topic: string): Refusal | undefined {
    return this.#refusals.size > 0 ? this.#refusals.match(topic, [])[0] : undefined
  }

  /** The default timeout runs only while no publication of the pattern is stored, so a slow position only slows it. */
  #wait(submission: Submission, refusal: Refusal): void {
    const since = Math.max(submission.since, this.#movedAt.get(refusal.pattern) ?? 0)
    this.#waiting.add(Object.assign(submission, { isQueued: true, refusal }))
    this.#retry ??= this.clock.after(FULL_RETRY_MS, () => this.#resumeWaiting())
    if (this.clock.monotonic() - since >= DEFAULT_TIMEOUT_MS) this.abandon(submission)
  }

  #resumeWaiting(): void {
    this.#retry?.cancel()
    this.#retry = undefined
    this.resume(this.#waiting)
    this.#waiting.clear()
    this.#refusals = new PatternTrie()
  }

  protected send(taken: readonly Submission[]): Promise<void> {
    const body = this.#batch.finish()
    this.#batch.clear()
    const call = { op: 'publish', session: (this.#session ??= this.#newSession()), serial: ++this.#serial } as const
    const topics = new Set(taken.map(({ publication }) => publication.topic))
    return this.repeat(taken, async (_, progress) => {
      // This node may hear of a queue group while the call waits for a leader.
      const known = new Map<string, QueuePattern>()
      for (const topic of topics) this.#addQueues(known, topic)
      const queues = [...known.values()]
      this.#settleAll(taken, (await this.leader.attempt({ ...call, queues }, body, { progress })) as PublishReply)
    })
  }

  #settleAll(taken: readonly Submission[], { first, exceptions, again = [], later = [] }: PublishReply): void {
    // They were refused only together with another topic's publications, so they get a call of their own.
    const retried = again.map((index) => taken[index]!).filter(({ gone }) => !gone)
    this.requeue(retried)
    if (retried.length > 0) this.#maxItems = retried.length
    const outcomes = new Map(exceptions)
    for (const [index, pattern] of later) {
      const outcome = outcomes.get(index)
      if (typeof outcome !== 'object' || taken[index]!.gone) continue
      const refusal = this.#refusals.get(pattern) ?? { pattern, error: meshErrorOf(outcome.code, outcome.message) }
      this.#refusals.set(pattern, refusal)
      this.#wait(taken[index]!, refusal)
    }
    let next = first
    this.answeredAt = this.clock.monotonic()
    for (const listener of this.listeners) listener(first)
    for (const [index, submission] of taken.entries()) {
      const outcome = outcomes.get(index) ?? next++
      if (submission.isQueued) continue
      if (typeof outcome !== 'number') this.fail(submission, meshErrorOf(outcome.code, outcome.message))
      else if (this.settle(submission)) {
        if (submission.refusal) this.#movedAt.touch(submission.refusal.pattern, this.answeredAt)
        submission.stored({ sequence: outcome, isDuplicate: outcomes.has(index) })
      }
    }
  }

  override abandon(submission: Submission, cause: MeshError | undefined = submission.refusal?.error): void {
    super.abandon(submission, cause)
  }

  protected override settle(submission: Submission): boolean {
    if (this.#waiting.delete(submission)) submission.isQueued = false
    return super.settle(submission)
  }

  override stop(reason: MeshError): void {
    this.#resumeWaiting()
    super.stop(reason)
  }

  protected release({ publication }: Submission): void {
    this.#pendingBytes -= publication.size + PENDING_OVERHEAD
  }

  protected describe({ message: { id }, isQueued, hasOwnId }: Submission): { id: string; outcome: string } {
    if (isQueued) return { id, outcome: 'The publication was not stored.' }
    const retry = hasOwnId ? `Publish it again with the id "${id}".` : 'Pass an "id" to make a retry safe.'
    return { id, outcome: `The publication may have been stored. ${retry}` }
  }
}
