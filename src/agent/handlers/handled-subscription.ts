/** The handler form of `subscribe()`. */

import type { Message } from '../../../protocols/envelope/message/message.ts'
import { MeshError, toRemoteShape } from '../../../protocols/errors.ts'
import { withDeadline } from '../../base/deadline.ts'
import { plural } from '../../base/plural.ts'
import type { Clock } from '../../base/ports.ts'
import type { TopicContract } from '../../contracts/types.ts'
import { isRejection } from '../../contracts/validate.ts'
import { outcomeOfError } from '../../delivery/core/failure-policy.ts'
import type { Inbound } from '../../messaging/point-to-point/inbound.ts'
import { authorOf } from '../../messaging/source.ts'
import { currentRun } from '../../messaging/trace-context.ts'
import type { LogOffset, LogProgress, SubscribeOptions, SubscriptionStats } from '../../pubsub/common/types.ts'
import { type Attempts, type Failure, HANDLED } from '../../pubsub/subscription/handler-loop.ts'
import type { UnsealedSubscription } from '../../pubsub/unsealed-subscription.ts'
import type { AgentEvent } from '../events.ts'
import type { HandlerSubscription, Receiver, SubscribeHandlerOptions } from '../types.ts'
import type { ReceiveContext } from './context.ts'
import { DEFAULT_MAX_DURATION_MS, DRAIN_TIMEOUT_MS } from './handler-queue.ts'
import type { Inbox } from './inbox.ts'
import type { ReceiverQueue } from './receivers.ts'

export interface HandledSubscriptionComponents {
  readonly owner: string
  readonly clock: Clock
  readonly inbox: Inbox
  /** Set for a typed topic. */
  readonly schema: TopicContract['schema'] | undefined
  open(options: SubscribeOptions, closed: () => void): UnsealedSubscription
  invalid(error: Error): void
  emit(event: AgentEvent): void
}

/** Further loops start only as these take messages, so a huge `concurrency` costs nothing. */
const MAX_IDLE_LOOPS = 256
/** The pause of a loop whose next message cannot be opened yet. */
const ERROR_PAUSE_MS = 1_000
/** These errors close a subscription, but a new one can succeed. */
const RECOVERABLE = new Set(['ERR_FENCED', 'ERR_NO_CONSENSUS', 'ERR_NO_QUORUM'])

const ignore = (): void => {}

/**
 * Reads a subscription with one loop for each slot, and runs the messages like those of `receive`. The subscription, or
 * the dispatcher of its queue group, decides when a failed message runs again.
 */
export class HandledSubscription implements HandlerSubscription {
  readonly #c: HandledSubscriptionComponents
  readonly #options: SubscribeOptions
  readonly #concurrency: number
  readonly #queue: ReceiverQueue
  readonly #running = new Set<Inbound>()
  /** Resolves once the subscription has closed for good and its handlers have ended. */
  readonly #consumed: Promise<void>
  #inner: UnsealedSubscription
  #isOpen = true
  #isLeaving = false

  constructor(handler: Receiver, given: SubscribeHandlerOptions, components: HandledSubscriptionComponents) {
    const { concurrency = 1, maxDuration = DEFAULT_MAX_DURATION_MS, signal, ...rest } = given
    const { maxRetries, retryDelay, retryFor, ...options } = rest
    const own = { concurrency, maxDuration, maxRetries, retryDelay, retryFor }
    const { inbox, schema } = components
    const mayDrop = (options.overflow ?? 'reject') !== 'reject'
    this.#c = components
    this.#concurrency = concurrency
    this.#options = { ...options, delivery: options.delivery ?? (mayDrop ? undefined : 'at-least-once') }
    // An async function keeps its run across awaits, by which `#end` recognises a call from the handler.
    this.#queue = inbox.subscriber(async (message, ctx) => handler(message, ctx), own, schema)
    this.#inner = this.#open()
    const detach = inbox.attach(this.#queue, () => {
      this.#isLeaving = true
      // A draining member of a queue group still takes its own node's publications.
      if (options.queue === undefined) this.#inner.finishBacklog().catch(ignore)
    })
    const leave = (): void => void this.close().catch(ignore)
    this.#consumed = this.#consume().finally(() => {
      detach()
      signal?.removeEventListener('abort', leave)
    })
    if (signal?.aborted) leave()
    else signal?.addEventListener('abort', leave, { once: true })
  }

  get pattern(): string {
    return this.#inner.pattern
  }

  get ready(): Promise<void> {
    return this.#inner.ready
  }

  get position(): LogOffset | undefined {
    return this.#inner.position
  }

  offsets(): LogProgress[] {
    return this.#inner.offsets()
  }

  stats(): SubscriptionStats {
    return this.#inner.stats()
  }

  #open(): UnsealedSubscription {
    this.#isOpen = true
    return this.#c.open({ ...this.#options, [HANDLED]: true } as SubscribeOptions, () => (this.#isOpen = false))
  }

  async #consume(): Promise<void> {
    for (let error = await this.#read(); error !== undefined; error = await this.#read()) {
      const reopens = RECOVERABLE.has(error.code) && !this.#isLeaving
      this.#report(error, !reopens)
      if (!reopens) return
      try {
        this.#inner = this.#open()
      } catch (refusal) {
        return this.#report(refusal, true)
      }
    }
  }

  /** Resolves once every loop has ended, with the error that closed the subscription, if any. */
  async #read(): Promise<MeshError | undefined> {
    const loops: Promise<MeshError | undefined>[] = []
    const grow = (): void => {
      const wanted = Math.min(this.#concurrency, this.#running.size + MAX_IDLE_LOOPS)
      while (this.#isOpen && loops.length < wanted) loops.push(this.#loop(grow))
    }
    grow()
    let failure: MeshError | undefined
    for (const loop of loops) failure = (await loop) ?? failure
    return failure
  }

  async #loop(started: () => void): Promise<MeshError | undefined> {
    const { owner, clock, emit } = this.#c
    const loop = this.#inner.handlerLoop()
    for (;;) {
      try {
        const { done, value } = await loop.next()
        if (done) return undefined
        started()
        await this.#run(value, loop.attempts)
      } catch (error) {
        const { code, message, details = {} } = error as MeshError
        if (code === 'ERR_GAP') {
          emit({ kind: 'subscription-gap', owner, pattern: this.pattern, message, details })
          await this.#inner.keepGap(error as MeshError)
        } else if (!this.#isOpen) return error as MeshError
        else {
          this.#report(error, false)
          await new Promise<void>((resolve) => clock.after(ERROR_PAUSE_MS, resolve))
        }
      }
    }
  }

  /** Resolves once the message is settled, and its handler has returned or was aborted. */
  async #run(message: Message, attempts: Attempts | undefined): Promise<void> {
    const settled = Promise.withResolvers<Promise<void> | undefined>()
    const settle = (failure?: Failure): void => settled.resolve(attempts?.end(failure))
    const inbound: Inbound = {
      message,
      target: this.#c.owner,
      instance: undefined,
      position: undefined,
      attempt: attempts?.current() ?? 1,
      subscription: this.#inner.handlerId,
      peer: authorOf(message.source).peer,
      timeout: attempts && Number.POSITIVE_INFINITY,
      bytes: 0,
      bounded: true,
      orphaned: false,
      detach: ignore,
      release: ignore,
      pause: ignore,
      done: () => settle(),
      again: () => settle(),
      refuse: (error, delay, thrown, advice) => {
        if (isRejection(error, message)) this.#c.invalid(error as Error)
        settle({ outcome: thrown ? 'failed' : outcomeOfError(error), error, delay, advice })
      }
    }
    this.#running.add(inbound)
    await this.#queue.run(inbound)
    this.#running.delete(inbound)
    await settled.promise
  }

  #report(error: unknown, closed: boolean): void {
    const { code, message } = toRemoteShape(error)
    this.#c.emit({ kind: 'subscription-failed', owner: this.#c.owner, pattern: this.pattern, code, message, closed })
  }

  close(): Promise<void> {
    return this.#end('close')
  }

  unsubscribe(): Promise<void> {
    return this.#end('unsubscribe')
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  /**
   * Lets the handler finish what no other process would get. A handler that calls this would wait for itself, so it does
   * not wait, and gets no further message.
   */
  async #end(action: 'close' | 'unsubscribe'): Promise<void> {
    const isOwn = this.#running.has((currentRun() as ReceiveContext | undefined)?.inbound as Inbound)
    const inner = this.#inner
    this.#isLeaving = true
    void (isOwn ? inner.finish() : inner.finishBacklog()).catch(ignore)
    const drained = withDeadline(this.#consumed, this.#c.clock, { timeout: DRAIN_TIMEOUT_MS }).catch(ignore)
    const ended = drained.then(async () => {
      const { unhandled } = this.#inner
      await this.#inner[action]()
      if (unhandled > 0 && !isOwn) throw unfinishedError(this.pattern, unhandled)
    })
    if (!isOwn) return ended
    ended.catch((error) => this.#report(error, true))
  }
}

function unfinishedError(pattern: string, publications: number): MeshError {
  const problem = `The subscription to "${pattern}" closed after ${DRAIN_TIMEOUT_MS} ms with ${plural(publications, 'publication')} unfinished.`
  return new MeshError(
    'ERR_ABANDONED',
    `${problem} A "durable" subscription keeps those of publishers with a dataDir.`,
    { details: { publications } }
  )
}
