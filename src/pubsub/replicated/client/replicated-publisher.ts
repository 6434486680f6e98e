/** Publishes with `durable: 'replicated'`: stores the message in the topics group, then dispatches it. */

import type { Message } from '../../../../protocols/envelope/message/message.ts'
import { type MeshError, meshErrorOf } from '../../../../protocols/errors.ts'
import { BatchWriter } from '../../../../protocols/publish-subscribe/codec.ts'
import type { PublishReply } from '../../../../protocols/replicated-topics/messages.ts'
import { optionError } from '../../../base/core/option-errors.ts'
import { aborted } from '../../../base/deadline.ts'
import { DEFAULT_TIMEOUT_MS } from '../../../consensus/paged/leader-client.ts'
import type { MessageOptions, PublishResult } from '../../../messaging/types.ts'
import type { Publication, WayName } from '../../common/publication.ts'
import { randomId } from '../../common/random-id.ts'
import type { PublishOptions } from '../../common/types.ts'
import type { WayContext } from '../../way.ts'
import { type QueuesOf, type Stored, type Submission, TopicSubmitter } from './submitter.ts'
import type { TopicClient } from './topic-client.ts'

/** At-least-once subscriptions and queue groups read the group's log. */
const LIVE_WAYS: readonly WayName[] = ['direct', 'broadcast', 'local']

/** At-most-once subscriptions get the message from its publisher, so that they cost the leader nothing. */
export class ReplicatedPublisher {
  readonly submitter: TopicSubmitter
  readonly #c: WayContext
  readonly #client: TopicClient

  constructor(context: WayContext, client: TopicClient, queuesOf: QueuesOf) {
    this.#c = context
    this.#client = client
    this.submitter = new TopicSubmitter(context.clock, client.leader, () => randomId(context.rng), queuesOf)
  }

  publish(message: Message, options: PublishOptions & Pick<MessageOptions, 'id'>): Promise<PublishResult> {
    const { clock, publisher } = this.#c
    const { timeout, signal } = options
    if (message.guarantee?.ordering === 'total') {
      const reason = 'Acknowledged subscriptions read all replicated publications in one order anyway.'
      throw optionError('ordering', `must not be 'total' with durable: 'replicated'. Pass 'causal'. ${reason}`)
    }
    const publication = publisher.encode(message)
    const { promise, resolve, reject } = Promise.withResolvers<PublishResult>()
    const submission: Submission = {
      message,
      publication,
      hasOwnId: options.id !== undefined,
      // A timeout of 0 only rules out waiting for subscribers.
      since: timeout ? Number.POSITIVE_INFINITY : clock.monotonic(),
      isQueued: true,
      gone: false,
      stored: (stored) => resolve(this.#dispatch(message, publication, stored, options)),
      reject
    }
    this.submitter.submit(submission)
    if (!timeout && signal === undefined) return promise
    const timer = timeout ? clock.after(timeout, () => this.submitter.abandon(submission)) : undefined
    const abort = (): void => this.submitter.abandon(submission, aborted(signal!))
    signal?.addEventListener('abort', abort, { once: true })
    return promise.finally(() => {
      timer?.cancel()
      signal?.removeEventListener('abort', abort)
    })
  }

  /** The message is stored, so a failure here does not fail the call. */
  #dispatch(
    { id }: Message,
    publication: Publication,
    { sequence, isDuplicate }: Stored,
    options: PublishOptions
  ): PublishResult | Promise<PublishResult> {
    const { publisher, incidents } = this.#c
    const { topic } = publication
    const subscribers = publisher.known(topic)
    const result: PublishResult = { id, topic, path: 'group', sequence, subscribers, peers: [], acknowledged: false }
    if (isDuplicate) return { ...result, duplicate: true }
    publication.ways = LIVE_WAYS
    const undelivered = (error: unknown): PublishResult => {
      incidents.undelivered('', (error as MeshError).code)
      return result
    }
    try {
      const dispatched = publisher.submit(publication, undefined, options)
      return dispatched instanceof Promise ? dispatched.then(() => result, undelivered) : result
    } catch (error) {
      return undelivered(error)
    }
  }

  /** Stores a dead letter again, for one queue group. Resolves with false if the leader has no such group. */
  async replay(queue: string, publisher: string, topic: string, bytes: Uint8Array): Promise<boolean> {
    const batch = new BatchWriter()
    batch.add(topic, bytes)
    const call = { op: 'replay', session: randomId(this.#c.rng), publisher, queue } as const
    const { exceptions, isRead } = await this.#client.call<PublishReply>(call, {
      body: batch.finish(),
      stallTimeout: DEFAULT_TIMEOUT_MS
    })
    const refusal = exceptions[0]?.[1]
    if (typeof refusal === 'object') throw meshErrorOf(refusal.code, refusal.message)
    return isRead === true
  }
}
