/** The subscription returned for the `queue` option. */

import type { Message } from '../../../protocols/envelope/message/message.ts'
import type { MeshError } from '../../../protocols/errors.ts'
import type { QueueAssignment, QueueOutcome, QueueReport } from '../../../protocols/publish-subscribe/messages.ts'
import { REPLICATED_LOG } from '../../../protocols/replicated-topics/constants.ts'
import { matches } from '../../base/core/topic-pattern.ts'
import type { Timer } from '../../base/ports.ts'
import { codeOf } from '../../delivery/core/failure-policy.ts'
import { deliveryOf } from '../common/options.ts'
import type { QueuedPublication } from '../common/queued-publication.ts'
import type { QueueDropReason, Settled } from '../core/queue-types.ts'
import type { Failure, HandlerLoop } from '../subscription/handler-loop.ts'
import { type GapNotice, OpenSubscription, type SubscribeRequest } from '../subscription/open-subscription.ts'
import type { WayContext } from '../way.ts'
import { QueueWorker, type Task } from './core/queue-worker.ts'
import type { QueueDispatcher } from './queue-dispatcher.ts'
import { addLetter } from './queue-letters.ts'

/** What a member needs of the queue way. */
export interface MemberHost {
  readonly dispatcher: QueueDispatcher
  report(peer: string, report: QueueReport): void
}

export interface QueueIterator extends HandlerLoop {
  /** Passes the current message to the other members, because this member may not read it or filters it out. */
  decline(): void
  /** Returns the current message without a charge, because its keys are out of reach. */
  release(): void
}

const ROLE_POLL_MS = 250

interface Run {
  readonly task: Task
  readonly message: Message
  readonly since: number
  /** A graceful stop began during the run, and may be why its loop throws. */
  interrupted: boolean
}

/** A member of a queue group. It connects the application's loops to a `QueueWorker`. */
export class QueueSubscription extends OpenSubscription<QueueIterator> {
  readonly queue: string
  readonly paced = true
  readonly acknowledges: boolean
  /** Takes the reports for the dispatcher of replicated publications. */
  onLogReport: ((report: QueueReport) => void) | undefined
  readonly #c: WayContext
  readonly #host: MemberHost
  readonly #worker: QueueWorker
  readonly #running = new Map<QueueIterator, Run>()
  /** Gaps that no loop has been failed with yet. */
  readonly #gaps: GapNotice[] = []
  #scheduled = false
  #timer: Timer | undefined

  constructor(member: number, request: SubscribeRequest, context: WayContext, host: MemberHost) {
    super(request, context)
    const queue = (this.queue = request.options.queue!)
    this.acknowledges = deliveryOf(request.options) === 'at-least-once'
    this.#c = context
    this.#host = host
    this.#worker = new QueueWorker(member, context.self, this.capacity.messages, context.limits.queue, {
      hasPeers: (topic) => host.dispatcher.members(queue, topic).length > 1,
      gaveUp: (task, charges) => void addLetter(context, queue, task, charges, 'ERR_MAX_RETRIES')
    })
  }

  get full(): boolean {
    return this.#worker.unstarted.length >= this.capacity.messages || this.#worker.bytes >= this.capacity.bytes
  }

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

  assigned(peer: string, assignment: QueueAssignment): void {
    this.counts.received += assignment.messages.length
    this.#worker.assigned(peer, assignment, this.#c.clock.monotonic())
    this.#serve()
  }

  /** The topic of an unfinished publication that a stopping publisher has handed over, if there is one. */
  get inheritedTopic(): string | undefined {
    const isInherited = ({ source }: Task): boolean => source?.stopping === true
    const running = this.#running.values().map(({ task }) => task)
    return (running.find(isInherited) ?? this.#worker.unstarted.find(isInherited))?.topic
  }

  /** Takes a dead letter that cannot go through its publisher. */
  replay(publisher: string, topic: string, bytes: Uint8Array, settled: Settled): void {
    this.counts.received++
    this.#worker.add({ publisher, topic, bytes, tag: 0, redeliveries: 0, settled })
    this.#serve()
  }

  /** A queue group gets totally ordered publications from their publishers. */
  offerOrdered(): boolean {
    return false
  }

  gapOrdered(gap: GapNotice): void {
    if (!this.acknowledges || this.isClosed) return
    this.#gaps.push(gap)
    // Deferred, because `#serve` itself finds gaps.
    queueMicrotask(this.#serve)
  }

  /** See `QueueWorker.doubt`. At-most-once work never moves. */
  doubt(peer: string): void {
    if (this.acknowledges) this.#worker.doubt(peer)
  }

  unlinked(peer: string): void {
    this.#worker.unlinked(peer)
    this.#schedule()
  }

  /** The publisher has left the view. `mayReturn` is true if it may only be cut off. */
  down(peer: string, mayReturn: boolean): void {
    if (mayReturn) this.#worker.lost(peer, this.#c.clock.monotonic())
    else this.#worker.forget(peer)
    if (this.#worker.state === 'draining') this.#passOrphans()
    this.#serve()
  }

  /** Stops taking work from other nodes. */
  drain(): void {
    if (this.#worker.state !== 'active') return
    this.#worker.state = 'draining'
    for (const run of this.#running.values()) run.interrupted = true
    this.#worker.returnUnstarted()
    this.#passOrphans()
    this.#schedule()
  }

  /** A draining member works on the orphans that no other node can take. */
  #passOrphans(): void {
    const { dispatcher } = this.#host
    this.#worker.passOrphans((task) => dispatcher.hasHeir(this.queue, task) && dispatcher.inherit(this.queue, task))
  }

  override finish(): Promise<void> {
    if (this.busy) this.drain()
    return super.finish()
  }

  [Symbol.asyncIterator](): QueueIterator {
    const loop: QueueIterator = {
      next: () => {
        if (this.isClosed) return this.afterClose()
        this.#settle(loop, 'done')
        // Deferred, so that `next()` followed by `close()` acknowledges a message without starting another.
        queueMicrotask(this.#serve)
        return this.waiting.wait(loop)
      },
      return: () => {
        this.#settle(loop, this.redelivers ? 'failed' : 'done')
        this.waiting.leave(loop)
        this.#serve()
        return Promise.resolve({ done: true, value: undefined })
      },
      decline: () => this.#settle(loop, 'declined'),
      release: () => this.#settle(loop, 'returned'),
      attempts:
        this.policy && this.acknowledges
          ? {
              current: () => this.#attemptOf(loop),
              end: (failure) => this.#end(loop, failure)
            }
          : undefined
    }
    return loop
  }

  #attemptOf(loop: QueueIterator): number {
    return (this.#running.get(loop)?.task.redeliveries ?? 0) + 1
  }

  /** The group's dispatcher counts the failures. Only a message that the handler terminates is given up here. */
  async #end(loop: QueueIterator, failure: Failure | undefined): Promise<void> {
    const task = this.#running.get(loop)?.task
    if (task === undefined) return
    if (failure === undefined) this.#settle(loop, 'done')
    else if (failure.outcome === 'refused' && codeOf(failure.error) === 'ERR_TERMINATED') {
      if (await this.policy!.giveUp(task, failure.error as MeshError, this.#attemptOf(loop)))
        task.settled?.('dead-lettered')
      this.#settle(loop, 'done')
    } else if (failure.outcome === 'postponed' || failure.outcome === 'interrupted') {
      this.#running.delete(loop)
      this.#worker.defer(task, 'interrupted', this.#c.clock.monotonic() + (failure.delay ?? 0))
    } else this.#settle(loop, 'failed', failure)
    this.#schedule()
  }

  #settle(loop: QueueIterator, outcome: Exclude<QueueOutcome, 'held'>, failure?: Failure): void {
    const running = this.#running.get(loop)
    if (running === undefined) return
    this.#running.delete(loop)
    const { task, message, since, interrupted } = running
    const now = this.#c.clock.monotonic()
    if (outcome !== 'failed' && outcome !== 'returned') this.#worker.settle(task, outcome)
    else if (interrupted) this.#worker.settle(task, 'interrupted')
    else this.#worker.failed(task, message.id, outcome, now, { ...failure, ranMs: now - since })
    if (outcome === 'done') this.#worker.measured(now - since)
  }

  readonly #serve = (): void => {
    if (this.finishing !== undefined) {
      this.waiting.end()
      if (!this.busy) void this.close()
    }
    const now = this.#c.clock.monotonic()
    for (let loop = this.waiting.first; loop !== undefined; loop = this.waiting.first) {
      // A loop that called `next()` twice has acknowledged the first result in advance.
      this.#settle(loop, 'done')
      const gap = this.#gaps.shift()?.()
      if (gap !== undefined) {
        this.waiting.answer(gap)
        continue
      }
      const task = this.#worker.start(now)
      if (task === undefined) break
      const message = this.#read(task)
      if (message === undefined) continue
      this.counts[task.redeliveries > 0 || task.settled ? 'redelivered' : 'delivered']++
      this.#running.set(loop, { task, message, since: now, interrupted: false })
      this.waiting.answer(message)
    }
    this.#schedule()
  }

  /** Decodes the task, or settles it if it is not to be handed out. */
  #read(task: Task): Message | undefined {
    const { publisher, topic, bytes, source } = task
    if (
      source &&
      source.peer !== publisher &&
      !task.isCommitted &&
      this.#c.admission.awaitsRole(publisher, source.peer)
    ) {
      // Without the role, the orphan would be skipped as forbidden.
      this.#worker.defer(task, 'returned', this.#c.clock.monotonic() + ROLE_POLL_MS)
      return undefined
    }
    // Only a replayed dead letter has `settled` and another node as its publisher.
    const check = task.isCommitted || task.settled !== undefined ? 'mayDeliverCommitted' : 'mayDeliver'
    const isWanted = matches(this.pattern, topic) && this.#c.admission[check](publisher, topic, bytes)
    if (isWanted && !task.isCommitted && this.filter.refuses(task)) {
      this.filter.takeFailure()
      // Another member may have a higher limit. If none has, the publication becomes a dead letter.
      this.#worker.failed(task, this.#c.codec.header(bytes, publisher).id, 'failed', this.#c.clock.monotonic())
      return undefined
    }
    const admitted = isWanted && this.filter.admit(task)
    const message = admitted === false ? undefined : this.filter.read(task, admitted)
    if (message !== undefined) return message
    const failure = this.filter.takeFailure()
    if (failure !== undefined) this.gap(publisher, failure, 1)
    this.#worker.skip(task, admitted === false && failure === undefined ? 'declined' : 'done')
    return undefined
  }

  #schedule(): void {
    if (this.#scheduled) return
    this.#scheduled = true
    this.#c.clock.endOfIteration(() => {
      this.#scheduled = false
      this.#flush()
    })
  }

  #flush(): void {
    const { clock } = this.#c
    const now = clock.monotonic()
    for (const [peer, one] of this.#worker.flush(this.waiting.length, this.#running.size, now)) {
      if (peer === REPLICATED_LOG) this.onLogReport?.(one)
      else this.#host.report(peer, one)
    }
    this.#timer?.cancel()
    if (this.isClosed) return
    const { due } = this.#worker
    if (Number.isFinite(due)) this.#timer = clock.after(Math.max(1, due - now), this.#expire)
    if (!this.full) this.onCapacity?.()
  }

  readonly #expire = (): void => {
    this.#worker.expire(this.#c.clock.monotonic())
    this.#serve()
  }

  #drop(messages: number, reason: QueueDropReason): void {
    this.counts.dropped += messages
    if (messages > 0) this.#c.incidents.queueDropped(this.queue, messages, reason)
  }

  protected release(): Promise<void> {
    for (const loop of this.#running.keys()) this.#settle(loop, this.redelivers ? 'interrupted' : 'done')
    const { dispatcher } = this.#host
    // The next process finds this node's own unfinished publications in its log.
    const isStored = ({ publisher, source }: Task): boolean =>
      this.acknowledges && dispatcher.isStored && publisher === this.#c.self && source?.peer === publisher
    const discarded = this.#worker
      .close((task) => dispatcher.inherit(this.queue, task))
      .filter((task) => !isStored(task))
    this.#drop(discarded.length, 'closed')
    this.#flush()
    // It resolves once a replicated position has the last outcomes.
    const left = this.request.left(this)
    this.request.closed(this)
    for (const { publisher, topic, settled, ended } of this.acknowledges ? discarded : []) {
      // A replay keeps its dead letter, and a replicated publication stays in its log.
      if (settled || ended) continue
      dispatcher.lost({ queue: this.queue, publisher, reason: 'closed', messages: 1, topics: [topic] })
    }
    return left
  }

  protected queued() {
    const queuedBytes = this.#running.values().reduce((sum, { task }) => sum + task.bytes.length, this.#worker.bytes)
    return { queued: this.#worker.unstarted.length + this.#running.size, queuedBytes }
  }
}
