/** The subscription returned for the `queue` option. */

import type { Message } from '../../../protocols/envelope/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { QueueAssignment, QueueOutcome, QueueReport } from '../../../protocols/publish-subscribe/messages.ts'
import { REPLICATED_LOG } from '../../../protocols/replicated-topics/constants.ts'
import { matches } from '../../base/core/topic-pattern.ts'
import type { QueueLimits } from '../../base/core/watermarks.ts'
import { PendingReads } from '../../base/pending-reads.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { codeOf } from '../../delivery/core/failure-policy.ts'
import type { GapReason } from '../common/gaps.ts'
import type { QueuedPublication } from '../common/queued-publication.ts'
import type { TopicAuthorizer } from '../common/topic-authorizer.ts'
import type { LogOffset, SubscribeOptions, Subscription, SubscriptionStats } from '../common/types.ts'
import type { QueueInterest } from '../core/interest.ts'
import type { QueueDropReason, QueueGroupLimits, Settled } from '../core/queue-types.ts'
import { GapNotices } from '../subscription/gap-notices.ts'
import type { Failure, HandlerLoop, HandlerPolicy } from '../subscription/handler-loop.ts'
import { MessageFilter, type MessageFilterComponents } from '../subscription/message-filter.ts'
import type { OrderedSubscription, Settling } from '../subscription/ordered-subscription.ts'
import { QueueWorker, type QueueWorkerPorts, type Task } from './core/queue-worker.ts'

export interface QueueSubscriptionComponents extends MessageFilterComponents, QueueWorkerPorts {
  readonly limits: { readonly queue: QueueGroupLimits }
  readonly self: string
  readonly clock: Clock
  readonly admission: Pick<TopicAuthorizer, 'mayDeliver' | 'mayDeliverCommitted'>
  report(peer: string, report: QueueReport): void
  /** Whether this member is the one to take a message that all members receive. */
  isChosen(topic: string, bytes: Uint8Array): boolean
  dropped(messages: number, reason: QueueDropReason): void
  /** An at-least-once member closes with a message that cannot go back to its publisher. */
  abandoned(publication: QueuedPublication): void
  /** Resolves once a replicated position has the member's last outcomes. */
  closed(): Promise<void>
  forgotten(): Promise<void>
}

export interface QueueIterator extends HandlerLoop {
  /** Passes the current message to the other members, because this member may not read it or filters it out. */
  decline(): void
  /** Returns the current message without a charge, because its keys are out of reach. */
  release(): void
}

type Loop = QueueIterator

interface Run {
  readonly task: Task
  readonly message: Message
  readonly since: number
  /** A graceful stop began during the run, and may be why its loop throws. */
  interrupted: boolean
}

/** A member of a queue group. It connects the application's loops to a `QueueWorker`. */
export class QueueSubscription implements Subscription, OrderedSubscription {
  readonly pattern: string
  readonly queue: string
  readonly owner: string
  readonly position = undefined
  readonly paced = true
  /** True for an at-least-once member. */
  readonly throwsOnGap: boolean
  ready: Promise<void> = Promise.resolve()
  onCapacity: (() => void) | undefined
  /** Takes the reports for the dispatcher of replicated publications. */
  onLogReport: ((report: QueueReport) => void) | undefined
  readonly #c: QueueSubscriptionComponents
  readonly #worker: QueueWorker
  readonly #messageFilter: MessageFilter
  readonly #capacity: QueueLimits['maxQueue']
  /** Whether a message that a loop leaves unfinished is delivered again. */
  readonly #redelivers: boolean
  readonly #idle = new PendingReads<Message, Loop>()
  readonly #running = new Map<Loop, Run>()
  /** Gaps that no loop has been failed with yet. Each function returns the error. */
  readonly #gaps: (() => MeshError)[] = []
  readonly #notices = new GapNotices()
  readonly #aborter = new AbortController()
  readonly #stats = { received: 0, delivered: 0, dropped: 0, redelivered: 0 }
  /** Set by `finish`. Resolves when the subscription has closed. */
  #finishing: PromiseWithResolvers<void> | undefined
  #ended: Promise<void> = Promise.resolve()
  /** Why the subscription closed, until a loop has thrown it. */
  #failure: MeshError | undefined
  #policy: HandlerPolicy | undefined
  #scheduled = false
  #timer: Timer | undefined

  constructor(
    { pattern, queue, member, delivery }: QueueInterest,
    options: SubscribeOptions,
    limits: QueueLimits,
    owner: string,
    components: QueueSubscriptionComponents
  ) {
    this.pattern = pattern
    this.queue = queue
    this.owner = owner
    this.#c = components
    this.#capacity = limits.maxQueue
    this.#redelivers = this.throwsOnGap = delivery === 'at-least-once'
    this.#worker = new QueueWorker(
      member,
      components.self,
      limits.maxQueue.messages,
      components.limits.queue,
      components
    )
    this.#messageFilter = new MessageFilter(options.filter, { owner, pattern }, components)
  }

  get signal(): AbortSignal {
    return this.#aborter.signal
  }

  get full(): boolean {
    return this.#worker.unstarted.length >= this.#capacity.messages || this.#worker.bytes >= this.#capacity.bytes
  }

  /** Whether a loop is working on a message. */
  get busy(): boolean {
    return this.#running.size > 0
  }

  /** The size of the unstarted messages. */
  get bufferedBytes(): number {
    return this.#worker.bytes
  }

  buffered(): Iterable<QueuedPublication> {
    return this.#worker.unstarted
  }

  assigned(peer: string, assignment: QueueAssignment, countsFailures: boolean): void {
    this.#stats.received += assignment.messages.length
    this.#worker.assigned(peer, assignment, countsFailures, this.#c.clock.monotonic())
    this.#serve()
  }

  /** Offers a message that every member receives. Returns whether this member took it. */
  offerShared(publisher: string, topic: string, bytes: Uint8Array, isCommitted = false): boolean {
    if (!matches(this.pattern, topic) || !this.#c.isChosen(topic, bytes)) return false
    this.#stats.received++
    if (this.full) {
      this.#drop(1, 'backlog-full')
      this.gap(publisher, 'backlog-full', 1)
      return false
    }
    this.#worker.add({
      publisher,
      topic,
      bytes: new Uint8Array(bytes),
      tag: 0,
      redeliveries: 0,
      source: undefined,
      isCommitted
    })
    this.#serve()
    return true
  }

  /** Takes a dead letter that cannot go through its publisher. */
  replay(publisher: string, topic: string, bytes: Uint8Array, settled: Settled): void {
    this.#stats.received++
    this.#worker.add({ publisher, topic, bytes, tag: 0, redeliveries: 0, source: undefined, settled })
    this.#serve()
  }

  /** Returns false because a member keeps no position in the group's log. */
  offerOrdered(publisher: string, topic: string, bytes: Uint8Array): boolean {
    this.offerShared(publisher, topic, bytes, true)
    return false
  }

  /** Fails one loop of an at-least-once member with the error, and then settles `offset` with `feed`. */
  gapOrdered(gap: () => MeshError, offset?: LogOffset, feed?: Settling): void {
    if (!this.throwsOnGap || this.signal.aborted) return
    this.#gaps.push(() => {
      if (offset !== undefined) feed?.settled(offset, undefined)
      return gap()
    })
    this.#serve()
  }

  /** Fails one loop of an at-least-once member with `ERR_GAP`. `messages` is 0 if their number is unknown. */
  gap(publisher: string, reason: GapReason, messages = 0): void {
    const gap = this.throwsOnGap ? this.#notices.note(publisher, reason, messages) : undefined
    if (gap === undefined) return
    this.#gaps.push(gap)
    queueMicrotask(this.#serve)
  }

  unlinked(peer: string): void {
    this.#worker.unlinked(peer)
    this.#schedule()
  }

  /** The publisher has left the view. `mayReturn` is true if it may only be cut off. */
  down(peer: string, mayReturn: boolean): void {
    if (mayReturn) this.#worker.lost(peer, this.#c.clock.monotonic())
    else this.#worker.forget(peer)
    this.#serve()
  }

  /** Stops taking work from other nodes. */
  drain(): void {
    if (this.#worker.state !== 'active') return
    this.#worker.state = 'draining'
    for (const run of this.#running.values()) run.interrupted = true
    this.#worker.returnUnstarted()
    this.#schedule()
  }

  /** Starts no further message, and closes once the loops have finished their current ones. */
  finish(): Promise<void> {
    if (!this.busy) return this.close()
    this.#finishing ??= Promise.withResolvers()
    this.drain()
    this.#serve()
    return this.#finishing.promise
  }

  [Symbol.asyncIterator](): QueueIterator {
    const loop: Loop = {
      next: () => {
        const failure = this.#failure
        this.#failure = undefined
        if (failure !== undefined) return Promise.reject(failure)
        if (this.signal.aborted) return Promise.resolve({ done: true, value: undefined })
        this.#settle(loop, 'done')
        // Deferred, so that `next()` followed by `close()` acknowledges a message without starting another.
        queueMicrotask(this.#serve)
        return this.#idle.wait(loop)
      },
      return: () => {
        this.#settle(loop, this.#redelivers ? 'failed' : 'done')
        this.#idle.leave(loop)
        this.#serve()
        return Promise.resolve({ done: true, value: undefined })
      },
      decline: () => this.#settle(loop, 'declined'),
      release: () => this.#settle(loop, 'returned'),
      attempts: this.#policy && {
        current: () => this.#attemptOf(loop),
        end: (failure) => this.#end(loop, failure)
      }
    }
    return loop
  }

  handleWith(policy: HandlerPolicy): void {
    if (this.#redelivers) this.#policy = policy
  }

  #attemptOf(loop: Loop): number {
    return (this.#running.get(loop)?.task.redeliveries ?? 0) + 1
  }

  /** The group's dispatcher counts the failures. Only a message that the handler terminates is given up here. */
  async #end(loop: Loop, failure: Failure | undefined): Promise<void> {
    const task = this.#running.get(loop)?.task
    if (task === undefined) return
    if (failure === undefined) this.#settle(loop, 'done')
    else if (failure.outcome === 'refused' && codeOf(failure.error) === 'ERR_TERMINATED') {
      if (await this.#policy!.giveUp(task, failure.error as MeshError, this.#attemptOf(loop)))
        task.settled?.('dead-lettered')
      this.#settle(loop, 'done')
    } else if (failure.outcome === 'postponed' || failure.outcome === 'interrupted') {
      this.#running.delete(loop)
      this.#worker.defer(task, 'interrupted', this.#c.clock.monotonic() + (failure.delay ?? 0))
    } else this.#settle(loop, 'failed', failure.delay)
    this.#schedule()
  }

  #settle(loop: Loop, outcome: Exclude<QueueOutcome, 'held'>, delay?: number): void {
    const running = this.#running.get(loop)
    if (running === undefined) return
    this.#running.delete(loop)
    const { task, message, since, interrupted } = running
    const now = this.#c.clock.monotonic()
    if (outcome !== 'failed' && outcome !== 'returned') this.#worker.settle(task, outcome)
    else if (interrupted) this.#worker.settle(task, 'interrupted')
    else this.#worker.failed(task, message.id, outcome, now, delay)
    if (outcome === 'done') this.#worker.measured(now - since)
  }

  readonly #serve = (): void => {
    if (this.#finishing !== undefined) {
      this.#idle.end()
      if (!this.busy) void this.close()
    }
    const now = this.#c.clock.monotonic()
    for (let loop = this.#idle.first; loop !== undefined; loop = this.#idle.first) {
      // A loop that called `next()` twice has acknowledged the first result in advance.
      this.#settle(loop, 'done')
      if (this.#gaps.length > 0) {
        this.#idle.answer(this.#gaps.shift()!())
        continue
      }
      const task = this.#worker.start(now)
      if (task === undefined) break
      const message = this.#read(task)
      if (message === undefined) continue
      this.#stats[task.redeliveries > 0 || task.settled ? 'redelivered' : 'delivered']++
      this.#running.set(loop, { task, message, since: now, interrupted: false })
      this.#idle.answer(message)
    }
    this.#schedule()
  }

  /** Decodes the task, or settles it if it is not to be handed out. */
  #read(task: Task): Message | undefined {
    const { publisher, topic, bytes } = task
    // Only a replayed dead letter has `settled` and another node as its publisher.
    const check = task.isCommitted || task.settled !== undefined ? 'mayDeliverCommitted' : 'mayDeliver'
    const isWanted = matches(this.pattern, topic) && this.#c.admission[check](publisher, topic, bytes)
    if (isWanted && !task.isCommitted && this.#messageFilter.refuses(task)) {
      this.#messageFilter.takeFailure()
      // Another member may have a higher limit. If none has, the publication becomes a dead letter.
      this.#worker.failed(task, this.#c.codec.header(bytes, publisher).id, 'failed', this.#c.clock.monotonic())
      return undefined
    }
    const admitted = isWanted && this.#messageFilter.admit(task)
    const message = admitted === false ? undefined : this.#messageFilter.read(task, admitted)
    if (message !== undefined) return message
    const failure = this.#messageFilter.takeFailure()
    if (failure !== undefined) this.gap(publisher, failure, 1)
    this.#worker.skip(task, admitted === false && failure === undefined ? 'declined' : 'done')
    return undefined
  }

  #schedule(): void {
    if (this.#scheduled) return
    this.#scheduled = true
    this.#c.clock.endOfTurn(() => {
      this.#scheduled = false
      this.#flush()
    })
  }

  #flush(): void {
    const { clock, report } = this.#c
    const now = clock.monotonic()
    for (const [peer, one] of this.#worker.flush(this.#idle.length, this.#running.size, now)) {
      if (peer === REPLICATED_LOG) this.onLogReport?.(one)
      else report(peer, one)
    }
    this.#timer?.cancel()
    if (this.signal.aborted) return
    const { due } = this.#worker
    if (Number.isFinite(due)) this.#timer = clock.after(Math.max(1, due - now), this.#expire)
    if (!this.full) this.onCapacity?.()
  }

  readonly #expire = (): void => {
    this.#worker.expire(this.#c.clock.monotonic())
    this.#serve()
  }

  #drop(messages: number, reason: QueueDropReason): void {
    this.#stats.dropped += messages
    if (messages > 0) this.#c.dropped(messages, reason)
  }

  /** Closes the subscription. The waiting loops or else the next one throw the error, so a retry loop cannot spin. */
  fail(error: MeshError): void {
    if (this.signal.aborted) return
    if (this.#idle.length === 0) this.#failure = error
    this.#idle.fail(error)
    void this.close()
  }

  close(): Promise<void> {
    if (this.signal.aborted) return this.#ended
    this.#aborter.abort(new MeshError('ERR_ABORTED', `The subscription to "${this.pattern}" was closed.`))
    this.#idle.end()
    for (const loop of this.#running.keys()) this.#settle(loop, this.#redelivers ? 'interrupted' : 'done')
    const discarded = this.#worker.close()
    this.#drop(discarded.length, 'closed')
    // A replay keeps its dead letter, and a replicated publication stays in its log.
    const lost = this.#redelivers ? discarded.filter(({ settled, ended }) => !settled && !ended) : []
    this.#flush()
    this.#ended = this.#c.closed()
    for (const task of lost) this.#c.abandoned(task)
    this.#finishing?.resolve(this.#ended)
    return this.#ended
  }

  async unsubscribe(): Promise<void> {
    await this.close()
    await this.#c.forgotten()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  stats(): SubscriptionStats {
    const queued = this.#worker.unstarted.length + this.#running.size
    const queuedBytes = this.#running.values().reduce((sum, { task }) => sum + task.bytes.length, this.#worker.bytes)
    return { ...this.#stats, ...this.#messageFilter.counts, queued, queuedBytes }
  }
}
