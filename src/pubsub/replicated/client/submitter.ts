/** Sends replicated publications to the leader, in batches. */

import type { Message } from '../../../../protocols/envelope/message/message.ts'
import { MeshError, meshErrorOf } from '../../../../protocols/errors.ts'
import { BatchWriter } from '../../../../protocols/publish-subscribe/codec.ts'
import { OWN_ID } from '../../../../protocols/replicated-topics/call-codec.ts'
import { MAX_ITEMS } from '../../../../protocols/replicated-topics/constants.ts'
import type { Call, PublishReply } from '../../../../protocols/replicated-topics/messages.ts'
import type { Clock } from '../../../base/ports.ts'
import type { LeaderClient } from '../../../consensus/paged/leader-client.ts'
import { type Submitted, Submitter } from '../../../consensus/paged/submitter.ts'
import type { Publication } from '../../common/publication.ts'

/** A call is closed at about this size, counted with every message's attributes. */
const CALL_BYTES = 262_144
const MAX_PENDING_BYTES = 64 * 2 ** 20
/** The estimated memory of a pending publication, beyond its bytes. */
const PENDING_OVERHEAD = 256

export interface Stored {
  readonly sequence: number
  /** Whether an earlier `publish()` had stored it. */
  readonly isDuplicate: boolean
  readonly queues: PublishReply['queues']
}

/** A publication on its way. Exactly one of its callbacks is called. */
export interface Submission extends Submitted {
  readonly message: Pick<Message, 'id'>
  readonly publication: Publication
  readonly hasOwnId: boolean
  /** Called in the order of submission. */
  stored(stored: Stored): void
}

/**
 * Invariant: one call is open at a time, and it is repeated unchanged. The log therefore has a node's publications in
 * order, and each once.
 */
export class TopicSubmitter extends Submitter<Call, Submission> {
  /** Called with the first sequence number of each stored call. */
  readonly listeners = new Set<(first: number) => void>()
  readonly #newSession: () => number
  readonly #batch = new BatchWriter({ compact: true })
  /** The most submissions in the next call. */
  #maxItems = MAX_ITEMS
  #session: number | undefined
  #serial = 0
  #pendingBytes = 0

  constructor(clock: Clock, leader: LeaderClient<Call>, newSession: () => number) {
    super(clock, leader, 1)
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
    return this.takeWhile(({ publication: { topic, head, rest, size }, hasOwnId }, { length }) => {
      if (length >= maxItems || (length > 0 && batch.length + size > CALL_BYTES)) return false
      batch.add(topic, rest, hasOwnId ? OWN_ID : undefined, head)
      return true
    })
  }

  protected send(taken: readonly Submission[]): Promise<void> {
    const body = this.#batch.finish()
    this.#batch.clear()
    const call: Call = { op: 'publish', session: (this.#session ??= this.#newSession()), serial: ++this.#serial }
    return this.repeat(taken, async (_, progress) =>
      this.#settleAll(taken, (await this.leader.attempt(call, body, { progress })) as PublishReply)
    )
  }

  #settleAll(taken: readonly Submission[], { first, exceptions, queues, again = [] }: PublishReply): void {
    // They were refused only together with another topic's publications, so they get a call of their own.
    const retried = again.map((index) => taken[index]!).filter(({ gone }) => !gone)
    this.requeue(retried)
    if (retried.length > 0) this.#maxItems = retried.length
    const outcomes = new Map(exceptions)
    let next = first
    this.answeredAt = this.clock.monotonic()
    for (const listener of this.listeners) listener(first)
    for (const [index, submission] of taken.entries()) {
      const outcome = outcomes.get(index) ?? next++
      if (submission.isQueued) continue
      if (typeof outcome !== 'number') this.fail(submission, meshErrorOf(outcome.code, outcome.message))
      else if (this.settle(submission))
        submission.stored({ sequence: outcome, isDuplicate: outcomes.has(index), queues })
    }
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
