/** The publish path: applies backpressure and passes each message to the ways that its topic's route names. */

import { Scratch } from '../../protocols/envelope/bytes/scratch.ts'
import type { Message } from '../../protocols/envelope/message/message.ts'
import { MeshError } from '../../protocols/errors.ts'
import { afterTimeLeft } from '../base/deadline.ts'
import type { Clock } from '../base/ports.ts'
import type { CausalDriver } from '../causality/driver.ts'
import type { Membership } from '../membership/types.ts'
import { currentRun } from '../messaging/trace-context.ts'
import type { PublishResult } from '../messaging/types.ts'
import type { PubSubLimits } from './common/limits.ts'
import { Publication, type Tokens, type WayName } from './common/publication.ts'
import type { PubSubStats } from './common/stats.ts'
import type { Transit } from './common/transit.ts'
import type { MessageCodec, PublishOptions } from './common/types.ts'
import { explainRoute, type ReaderLists, type RouteExplanation } from './core/explain.ts'
import type { InterestView } from './interest/interest-view.ts'
import type { Rendezvous } from './interest/rendezvous.ts'
import { OutageGate } from './outage-gate.ts'
import { type BufferedPublish, PublishBuffer } from './publish-buffer.ts'
import type { Blocker, TopicRoute, TopicRoutes, WaySender } from './topic-routes.ts'

export interface PublisherComponents {
  readonly self: string
  readonly clock: Clock
  readonly membership: Pick<Membership, 'isJoined' | 'notJoined'>
  readonly codec: MessageCodec
  readonly order: CausalDriver | undefined
  readonly limits: PubSubLimits
  readonly stats: PubSubStats
  readonly view: Pick<InterestView, 'partial' | 'hasAbsent'>
  readonly routes: TopicRoutes
  readonly transit: Transit
  readonly rendezvous: Pick<Rendezvous, 'awaitsListed' | 'join'>
}

/** Estimated memory overhead of a buffered publication. */
const WAITING_OVERHEAD = 128
/**
 * A publication that waits for the join, and has a subscriber on this node, is logged and delivered here at once. The
 * cursors of other nodes get it from the log.
 */
const LOCAL_WAYS: readonly WayName[] = ['log', 'push', 'local-cursors', 'local']
const OTHER_WAYS: readonly WayName[] = ['direct', 'broadcast', 'queue']
const OUTAGE_POLL_MS = 250
/** How long a publication waits for a subscription that makes no progress, by default. */
const BLOCKED_TIMEOUT_MS = 60_000

/** Encodes each message once for all local and remote receivers, and sends batches at the end of the event-loop iteration. */
export class Publisher {
  /** The number of publications dispatched so far. */
  dispatched = 0
  readonly outages: OutageGate
  readonly #c: PublisherComponents
  /** Created when the first publication has to wait. */
  #buffer: PublishBuffer | undefined
  /** The number of buffered publications that local subscribers have yet to get. A later one must not overtake them. */
  #owedLocally = 0
  /** The pending flush during which the node was found joined. Asking reads the clock, so a burst asks once. */
  #joinedIn = -1
  /** The senders that may have an open batch. */
  readonly #unflushed: WaySender[] = []
  /** The number of the next flush. */
  #flushNumber = 1
  #scheduled = false
  /** Undefined while it is lent, because a filter or an event listener may publish during a dispatch. */
  #scratch: Scratch | undefined = new Scratch()

  constructor(components: PublisherComponents) {
    this.#c = components
    this.outages = new OutageGate(components.clock, components.limits, () => this.pump())
  }

  /** The number of publications held back by slow receivers. */
  get waiting(): number {
    return this.#buffer?.length ?? 0
  }

  /** Throws `ERR_INVALID_TOPIC` or `ERR_MESSAGE_TOO_LARGE`. */
  encode(message: Message): Publication {
    const topic = topicOf(message)
    this.#c.routes.of(topic)
    return this.#encode(message, topic, undefined)
  }

  #encode(message: Message, topic: string, scratch: Scratch | undefined): Publication {
    const { codec, limits, order } = this.#c
    const ordered = order !== undefined && message.guarantee?.ordering === 'causal'
    const publication = new Publication(topic, codec.encode(message, scratch), ordered)
    if (publication.size > limits.messageBytes) {
      throw new MeshError(
        'ERR_MESSAGE_TOO_LARGE',
        `The publication has ${publication.size} bytes; the limit is ${limits.messageBytes}.`
      )
    }
    return publication
  }

  /** The number of announced subscriptions to the topic. Throws `ERR_INVALID_TOPIC`. */
  known(topic: string, ways?: readonly WayName[]): number {
    let known = 0
    for (const { sender, targets } of this.#c.routes.of(topic, ways).legs) known += sender.subscribers?.(targets) ?? 0
    return known
  }

  explain(topic: string): RouteExplanation {
    const { routes, view, limits } = this.#c
    const { atMostOnce, legs } = routes.preview(topic)
    const readers: ReaderLists = { local: [], remote: [], members: [] }
    for (const { sender, targets } of legs) sender.explain?.(targets, readers)
    return explainRoute(atMostOnce, readers, view.partial, limits)
  }

  /** Dispatches the message. Returns a promise only if backpressure delays it. */
  publish(message: Message, options: PublishOptions): PublishResult | Promise<PublishResult> {
    const scratch = this.#scratch
    this.#scratch = undefined
    try {
      const route = this.#c.routes.of(topicOf(message))
      const publication = this.#encode(message, route.topic, scratch)
      const isJoined = this.#joinedIn === this.#flushNumber || this.#c.membership.isJoined
      // Subscribers that acknowledge get a durable publication from the log after the join.
      if (!isJoined && options.durable !== true) publication.awaitsJoin = 'first'
      if (!this.#tryDispatch(route, publication))
        return this.#resultOnceDispatched(message, this.#wait(route, publication, options))
      if (isJoined && this.#scheduled) this.#joinedIn = this.#flushNumber
      return this.#result(message, publication)
    } finally {
      this.#scratch = scratch
    }
  }

  /** A closure in `publish` would allocate a context for every message. */
  async #resultOnceDispatched(message: Message, dispatched: Promise<Publication>): Promise<PublishResult> {
    return this.#result(message, await dispatched)
  }

  #result({ id }: Message, { topic, path, local, remote, groups }: Publication): PublishResult {
    return {
      id,
      topic,
      path,
      subscribers: local + remote + groups,
      peers: local > 0 ? [{ peer: this.#c.self, subscribers: local }] : [],
      acknowledged: false
    }
  }

  /** Like `publish`, for an encoded publication. `tokens` requests acknowledgements. */
  submit(
    publication: Publication,
    tokens: Tokens | undefined,
    options: PublishOptions,
    defaultTimeout?: number
  ): Publication | Promise<Publication> {
    publication.tokens = tokens
    const route = this.#routeOf(publication)
    return this.#tryDispatch(route, publication) ? publication : this.#wait(route, publication, options, defaultTimeout)
  }

  /** The peers whose links have to deliver earlier publications before this one can be dispatched. */
  awaited(publication: Publication): string[] {
    const { legs, held } = this.#routeOf(publication)
    const needsConfirmations = held || this.#c.order?.full === true
    return legs.flatMap(({ sender, targets }) => {
      if (needsConfirmations) return sender.confirming?.(targets) ?? []
      return sender.canTake(targets, publication) ? [] : (sender.awaited?.(targets, publication) ?? [])
    })
  }

  /** Returns how long a blocked publication may go on waiting under a default `timeout`. */
  timeLeftFor(publication: Publication, timeout: number): number {
    const blocker = blockerOf(this.#routeOf(publication), publication)
    return (
      Math.max(0, (blocker?.movedAt ?? Number.NEGATIVE_INFINITY) + timeout - this.#c.clock.monotonic()) ||
      this.#c.transit.timeLeftToSend(this.awaited(publication), timeout) ||
      this.outages.timeLeft(this.#routeOf(publication)) ||
      (this.#c.view.hasAbsent && this.#c.rendezvous.join.holds(publication) ? OUTAGE_POLL_MS : 0)
    )
  }

  /** Says what a blocked publication waits for. The text is empty or starts with a space. */
  describeWait(publication: Publication): { text: string; details: Record<string, unknown> } {
    const blocker = blockerOf(this.#routeOf(publication), publication)
    if (blocker === undefined) return { text: this.#c.transit.describe(this.awaited(publication)), details: {} }
    return { text: ` ${blocker.cause}`, details: { subscription: blocker.details } }
  }

  /** Ends a publication's wait for the join. This node's queue groups and durable subscriptions still get it. */
  release(publication: Publication): void {
    publication.awaitsJoin = 'over'
    this.pump()
  }

  /** Whether the node is still unjoined, and nobody has taken the publication or would take it. */
  #isInVain(route: TopicRoute, { awaitsJoin, local }: Publication): boolean {
    if (awaitsJoin === undefined || this.#c.membership.isJoined || local > 0) return false
    return !route.legs.some(
      ({ sender, targets }) => sender.name !== 'log' || sender.serves?.(targets) || sender.absentBacklog?.(targets)
    )
  }

  /** Returns whether the local subscribers can take the publication now, ahead of the other ways. */
  #maySplit(publication: Publication): boolean {
    const route = this.#c.routes.of(publication.topic, LOCAL_WAYS)
    const isLocal = ({ sender, targets }: TopicRoute['legs'][number]): boolean =>
      sender.name.startsWith('local') && sender.subscribers!(targets) > 0
    if (this.#owedLocally > 0 || this.#c.order?.full || !route.legs.some(isLocal)) return false
    return route.steps.every(({ sender, targets }) => sender.canTake(targets, publication))
  }

  /** Throws `ERR_NOT_JOINED` or `ERR_STORAGE`. */
  #tryDispatch(route: TopicRoute, publication: Publication): boolean {
    const refusal = refusalOf(route)
    if (refusal !== undefined) throw refusal
    if (this.#buffer?.holds(route.topic) || !this.#canSend(route, publication)) {
      publication.isFromHandler ||= isInHandler()
      if (!publication.isFromHandler || this.#buffer?.holds(route.topic, true)) return false
      if (!this.#canSend(route, publication)) return false
    }
    if (this.#isInVain(route, publication)) throw this.#c.membership.notJoined()
    this.#dispatch(route, publication)
    return true
  }

  #routeOf({ topic, ways }: Publication): TopicRoute {
    return this.#c.routes.of(topic, ways)
  }

  /** Whatever makes this false calls `pump` when it clears. */
  #canSend(route: TopicRoute, publication: Publication): boolean {
    const { order, rendezvous } = this.#c
    if (rendezvous.join.holds(publication)) return false
    if (route.held || order?.full === true || rendezvous.awaitsListed(route.topic)) return false
    for (const { sender, targets } of route.steps) if (!sender.canTake(targets, publication)) return false
    return !(this.#c.view.hasAbsent && this.outages.holds(route))
  }

  #dispatch(route: TopicRoute, publication: Publication): Publication {
    this.dispatched++
    publication.tokens?.assign?.()
    if (!publication.isForQueues) this.#c.stats.published++
    this.#add(route, publication)
    return publication
  }

  #add(route: TopicRoute, publication: Publication): void {
    for (const { sender, targets } of route.steps) sender.add(targets, publication)
    if (route.flushNumber !== this.#flushNumber) this.#scheduleFlush(route)
  }

  /** Throws `ERR_BACKPRESSURE`, `ERR_NOT_JOINED` or `ERR_QUEUE_FULL`. */
  #wait(
    _route: TopicRoute,
    publication: Publication,
    options: PublishOptions,
    defaultTimeout?: number
  ): Promise<Publication> {
    const { clock, limits, membership, rendezvous, routes } = this.#c
    const { topic, size } = publication
    const isUnjoined = publication.awaitsJoin !== undefined
    if (options.timeout === 0) {
      if (rendezvous.join.holds(publication)) throw membership.notJoined()
      const { text, details } = this.describeWait(publication)
      const message = `The publication to "${topic}" would have to wait for subscribers that apply backpressure. Retry later or pass a timeout above 0.${text}`
      throw new MeshError('ERR_BACKPRESSURE', message, { details })
    }
    const { timeout = defaultTimeout ?? BLOCKED_TIMEOUT_MS, signal } = options
    publication.keep()
    const { promise, resolve, reject } = Promise.withResolvers<Publication>()
    const buffer = (this.#buffer ??= new PublishBuffer(limits.waitingBytes))
    const isSplit = isUnjoined && this.#maySplit(publication)
    let hasLeft = false
    const leave = (): void => {
      if (hasLeft) return
      hasLeft = true
      if (!isSplit) this.#owedLocally--
      if (isUnjoined) rendezvous.join.waiting--
      buffer.cancel(waiting)
    }
    const cancel = (error: unknown): void => {
      leave()
      reject(error)
    }
    const waiting: BufferedPublish = {
      topic,
      isFromHandler: publication.isFromHandler,
      size: size + WAITING_OVERHEAD,
      canResume: () => {
        const current = this.#routeOf(publication)
        return refusalOf(current) !== undefined || this.#canSend(current, publication)
      },
      resume: () => {
        leave()
        const current = this.#routeOf(publication)
        const refusal =
          refusalOf(current) ?? (this.#isInVain(current, publication) ? membership.notJoined() : undefined)
        if (refusal !== undefined) reject(refusal)
        else resolve(this.#dispatch(current, publication))
      },
      fail: cancel
    }
    buffer.enter(waiting, () => this.describeWait(publication))
    if (isUnjoined) rendezvous.join.waiting++
    if (isSplit) {
      publication.ways = OTHER_WAYS
      this.#add(routes.of(topic, LOCAL_WAYS), publication)
    } else this.#owedLocally++
    const expire = (): void => {
      if (rendezvous.join.holds(publication)) {
        cancel(membership.notJoined())
        return
      }
      const { text, details } = this.describeWait(publication)
      const message = `The publication to "${topic}" timed out after waiting ${timeout} ms for subscribers that apply backpressure.${text}`
      cancel(new MeshError('ERR_TIMEOUT', message, { details }))
    }
    const timeLeft = (): number => (options.timeout === undefined ? this.timeLeftFor(publication, timeout) : 0)
    const timer = afterTimeLeft(clock, timeout, timeLeft, expire)
    const abort = () => cancel(new MeshError('ERR_ABORTED', 'The publication was aborted.', { cause: signal?.reason }))
    signal?.addEventListener('abort', abort, { once: true })
    return promise.finally(() => {
      timer.cancel()
      signal?.removeEventListener('abort', abort)
    })
  }

  /** Dispatches the waiting publications that are no longer blocked. */
  pump(): void {
    this.#buffer?.pump()
  }

  /** Runs for a route's first publication after each flush. */
  #scheduleFlush(route: TopicRoute): void {
    route.flushNumber = this.#flushNumber
    if (route.batching.length === 0) return
    this.#c.routes.used(route.topic)
    for (const sender of route.batching) if (!this.#unflushed.includes(sender)) this.#unflushed.push(sender)
    if (this.#scheduled) return
    this.#scheduled = true
    this.#c.clock.endOfIteration(this.#endIteration)
  }

  readonly #endIteration = (): void => {
    this.#scheduled = false
    this.flush()
  }

  flush(): void {
    this.#flushNumber++
    for (const sender of this.#unflushed.splice(0)) sender.flush!()
  }

  stop(error: MeshError): void {
    this.flush()
    this.#buffer?.stop(error)
    this.outages.stop()
  }
}

/** Whether the caller is the handler of a subscription. */
export function isInHandler(): boolean {
  return currentRun()?.inbound?.subscription !== undefined
}

function topicOf({ routing }: Message): string {
  if (routing?.topic === undefined) throw new MeshError('ERR_INVALID_TOPIC', 'The publication has no routing.topic.')
  return routing.topic
}

/** Only the log refuses publications, and it is first on a route. */
function refusalOf({ legs }: TopicRoute): MeshError | undefined {
  return legs[0]?.sender.refusal?.()
}

function blockerOf({ legs: [first] }: TopicRoute, publication: Publication): Blocker | undefined {
  return first?.sender.blocker?.(first.targets, publication)
}
