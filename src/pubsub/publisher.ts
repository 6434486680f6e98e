/** The publish path: applies backpressure, appends to the log and passes each message to its routes. */

import { encodeStamp } from '../../protocols/causality/block-encoder.ts'
import { publicationKind } from '../../protocols/causality/constants.ts'
import type { Message } from '../../protocols/envelope/message.ts'
import { MeshError } from '../../protocols/errors.ts'
import { encodeSync } from '../../protocols/publish-subscribe/codec.ts'
import { FRAME } from '../../protocols/publish-subscribe/constants.ts'
import type { Clock } from '../base/ports.ts'
import type { CausalDriver } from '../causality/driver.ts'
import type { PublishResult } from '../messaging/types.ts'
import type { BroadcastPublisher } from './broadcast/broadcast-publisher.ts'
import type { BroadcastWindow } from './broadcast/broadcast-window.ts'
import type { Acknowledgements } from './common/acknowledgements.ts'
import type { PubSubLimits } from './common/limits.ts'
import type { PublisherLinks } from './common/publisher-links.ts'
import type { PubSubStats } from './common/stats.ts'
import type { MessageCodec, PublishOptions } from './common/types.ts'
import { explainRoute, type RouteExplanation } from './core/explain.ts'
import type { Route } from './core/route.ts'
import { DirectPublisher } from './direct/direct-publisher.ts'
import type { InterestView } from './interest/interest-view.ts'
import type { TopicRoutes } from './interest/topic-routes.ts'
import type { LogManager } from './log/log-manager.ts'
import { PublishBuffer } from './publish-buffer.ts'
import type { QueueDispatcher } from './queue/queue-dispatcher.ts'
import type { ReliablePublisher, ReliableRoute } from './reliable/reliable-publisher.ts'
import type { LocalSubscriptions } from './subscription/local-subscriptions.ts'
import type { ReliableSubscription } from './subscription/reliable-subscription.ts'
import type { LocalSubscription } from './subscription/subscription.ts'

export interface PublisherComponents {
  self: string
  clock: Clock
  codec: MessageCodec
  order: CausalDriver | undefined
  limits: PubSubLimits
  stats: PubSubStats
  view: InterestView
  routes: TopicRoutes
  local: LocalSubscriptions<LocalSubscription>
  reliableLocal: LocalSubscriptions<ReliableSubscription>
  reliable: ReliablePublisher
  outbound: PublisherLinks
  acknowledgements: Acknowledgements
  window: BroadcastWindow
  broadcastPublisher: BroadcastPublisher
  logs: LogManager
  queues: QueueDispatcher
}

/** An encoded publication. */
export interface Publication {
  readonly topic: string
  readonly bytes: Uint8Array
  /** Whether it is causally ordered. */
  readonly ordered: boolean
}

/** The result of dispatching a publication. */
export interface Dispatched {
  path: PublishResult['path']
  /** The number of local subscriptions reached. */
  local: number
  /** The number of known remote subscriptions. */
  remote: number
  /** Queue groups whose backlog took it. */
  groups: number
  /** The sequence number in this node's log. */
  sequence: number
}

/** Acknowledgement tokens for at-most-once and at-least-once receivers. */
export interface Tokens {
  once: number
  reliable: number
}

/** Estimated memory overhead of a buffered publication. */
const WAITING_OVERHEAD = 128

/** Encodes each message once for all local and remote receivers, and sends batches at the end of the turn. */
export class Publisher {
  readonly #c: PublisherComponents
  readonly #buffer: PublishBuffer
  readonly #direct: DirectPublisher
  readonly #fenced = new Set<string>()
  #scheduled = false

  constructor(components: PublisherComponents) {
    this.#c = components
    this.#buffer = new PublishBuffer(components.limits.waitingBytes)
    this.#direct = new DirectPublisher(components.outbound, components.stats)
    const pump = () => this.pump()
    components.outbound.onWritable = () => {
      components.reliable.pump()
      components.logs.pump()
      components.queues.pump()
      this.pump()
    }
    components.reliable.onOpen = pump
    components.window.onOpen = pump
    components.routes.onSwitch = (topic, before, after) => this.#fence(topic, before, after)
  }

  /** The number of publications held back by slow receivers. */
  get waiting(): number {
    return this.#buffer.length
  }

  encode(message: Message): Publication {
    const topic = message.routing?.topic
    if (topic === undefined) throw new MeshError('ERR_INVALID_TOPIC', 'The publication has no routing.topic.')
    this.#c.routes.of(topic)
    const bytes = this.#c.codec.encode(message)
    if (bytes.length > this.#c.limits.messageBytes) {
      throw new MeshError(
        'ERR_MESSAGE_TOO_LARGE',
        `The publication has ${bytes.length} bytes; the limit is ${this.#c.limits.messageBytes}.`
      )
    }
    return { topic, bytes, ordered: this.#c.order !== undefined && message.guarantee?.ordering === 'causal' }
  }

  /** The number of known subscriptions to the topic. */
  known(topic: string): number {
    const { local, reliableLocal, view } = this.#c
    let known = local.matching(topic).length + reliableLocal.matching(topic).length
    for (const { subscribers } of view.table.match(topic)) known += subscribers
    for (const { subscribers } of view.reliableOf(topic)) known += subscribers
    return known + this.#c.queues.count(topic)
  }

  explain(topic: string): RouteExplanation {
    const { routes, view, limits, self, local, reliableLocal } = this.#c
    const explanation = explainRoute(routes.next(topic), view.reliableOf(topic), view.partial, limits)
    const here = { peer: self, path: 'local', reason: 'the subscription is on this node' } as const
    const once = local.matching(topic).length
    const reliable = reliableLocal.matching(topic).length
    if (reliable > 0) explanation.readers.unshift({ ...here, subscribers: reliable, delivery: 'at-least-once' })
    if (once > 0) explanation.readers.unshift({ ...here, subscribers: once, delivery: 'at-most-once' })
    explanation.readers.push(...this.#c.queues.explain(topic))
    if (explanation.path.chosen === 'local' && this.#c.queues.hasRemote(topic)) {
      explanation.path = { chosen: 'direct', reason: 'over the link to one member of each queue group' }
    }
    return explanation
  }

  /** Dispatches the message. Returns a promise only if backpressure delays it. */
  publish(message: Message, options: PublishOptions): PublishResult | Promise<PublishResult> {
    const publication = this.encode(message)
    const dispatched = this.submit(publication, undefined, options)
    if (dispatched instanceof Promise) return dispatched.then((later) => this.#result(message, publication, later))
    return this.#result(message, publication, dispatched)
  }

  #result({ id }: Message, { topic }: Publication, { path, local, remote, groups }: Dispatched): PublishResult {
    return {
      id,
      topic,
      path,
      subscribers: local + remote + groups,
      peers: local > 0 ? [{ peer: this.#c.self, subscribers: local }] : [],
      acknowledged: false
    }
  }

  /** `tokens` requests acknowledgements. */
  submit(
    publication: Publication,
    tokens: Tokens | undefined,
    options: PublishOptions
  ): Dispatched | Promise<Dispatched> {
    const { topic } = publication
    if (!this.#buffer.holds(topic) && this.#canSend(topic)) return this.#dispatch(publication, tokens)
    if (options.timeout === 0)
      throw new MeshError(
        'ERR_BACKPRESSURE',
        `Subscribers of "${topic}" are applying backpressure. Retry later or pass a timeout above 0.`
      )
    return this.#wait(publication, tokens, options)
  }

  #wait(publication: Publication, tokens: Tokens | undefined, options: PublishOptions): Promise<Dispatched> {
    const { topic, bytes } = publication
    const { promise, resolve, reject } = Promise.withResolvers<Dispatched>()
    // The members of a queue group may never read their backlog.
    const { signal, timeout = this.#c.queues.blocked(topic) ? this.#c.limits.queue.retention : undefined } = options
    const resume = () => resolve(this.#dispatch(publication, tokens))
    const waiting = { topic, size: bytes.length + WAITING_OVERHEAD, cancelled: false, resume, fail: reject }
    this.#buffer.enter(waiting)
    const cancel = (error: MeshError) => {
      this.#buffer.cancel(waiting)
      reject(error)
    }
    const timer =
      timeout === undefined
        ? undefined
        : this.#c.clock.after(timeout, () =>
            cancel(
              new MeshError(
                'ERR_TIMEOUT',
                `The publication to "${topic}" timed out after ${timeout} ms of backpressure.`
              )
            )
          )
    const abort = () => cancel(new MeshError('ERR_ABORTED', 'The publication was aborted.', { cause: signal?.reason }))
    signal?.addEventListener('abort', abort, { once: true })
    return promise.finally(() => {
      timer?.cancel()
      signal?.removeEventListener('abort', abort)
    })
  }

  pump(): void {
    this.#buffer.pump((topic) => this.#canSend(topic))
  }

  /** Whether the topic's next message may be sent. Each blocking condition calls `pump` when it clears. */
  #canSend(topic: string): boolean {
    const route = this.#c.routes.of(topic)
    if (this.#c.order?.full === true) return false
    if (this.#fenced.size > 0 && this.#fenced.has(topic)) return false
    if (this.#c.logs.log.full || this.#c.queues.blocked(topic)) return false
    if (route.broadcast && !this.#c.window.open) return false
    if (this.#c.local.matching(topic).some((subscription) => subscription.appliesBackpressure)) return false
    return this.#c.outbound.ready(route.linked.peers) && this.#canSendReliable(topic)
  }

  /** Whether all at-least-once subscribers of the topic have capacity. */
  #canSendReliable(topic: string): boolean {
    const { reliable, reliableLocal } = this.#c
    if (reliable.active && !reliable.open(topic)) return false
    return (
      reliableLocal.size === 0 ||
      !reliableLocal.matching(topic).some((subscription) => subscription.appliesBackpressure)
    )
  }

  #dispatch(publication: Publication, tokens: Tokens | undefined): Dispatched {
    const { routes, stats, local, self, reliable, reliableLocal, order } = this.#c
    const { topic, bytes, ordered } = publication
    const route = routes.of(topic)
    stats.published++
    const sequence = this.#c.logs.log.append(topic, bytes)
    const reliableRoute = reliable.active ? reliable.route(topic) : undefined
    const streams = reliableRoute !== undefined && reliableRoute.peers.length > 0 ? reliableRoute : undefined
    const mayShareStamp = ordered && !route.broadcast && streams === undefined && tokens === undefined
    if (!mayShareStamp || !this.#direct.extendRun(route.linked, topic, bytes, order!.version)) {
      this.#send(publication, route, streams, sequence, tokens)
      if (mayShareStamp && route.interested.length > 0) this.#direct.beginRun(topic, order!.version)
    }
    const remote = route.subscribers + (streams?.subscribers ?? 0)
    const path = pathOf(route, remote)
    let reached = local.deliver(self, topic, bytes, false)
    if (reliableLocal.size > 0) reached += reliableLocal.deliver(self, topic, bytes, false)
    stats.delivered += reached
    const groups = this.#c.queues.push(topic, bytes)
    return { path: groups > 0 ? this.#pathWithQueues(path, topic) : path, local: reached, remote, groups, sequence }
  }

  /** Stamps a publication and adds it to the batches of its at-most-once and at-least-once receivers. */
  #send(
    { topic, bytes, ordered }: Publication,
    route: Route,
    streams: ReliableRoute | undefined,
    sequence: number,
    tokens: Tokens | undefined
  ): void {
    const { routes, broadcastPublisher, reliable, order } = this.#c
    const once = route.interested.length > 0 || route.broadcast
    const isReliable = streams !== undefined
    if (!once && !isReliable) return
    const kind = ordered ? publicationKind(once ? route.broadcast : undefined, isReliable) : undefined
    // All copies share one causal stamp, because a peer with both kinds of subscription may get either first.
    const outgoing = kind === undefined ? undefined : order!.stampPublication()
    const stamp = outgoing === undefined ? undefined : encodeStamp(kind!, outgoing)
    if (once) {
      routes.used(topic)
      if (route.broadcast) broadcastPublisher.add(route, topic, bytes, stamp, tokens?.once)
      else this.#direct.add(route.linked, topic, bytes, stamp, tokens?.once)
    }
    if (isReliable) reliable.add(streams, topic, bytes, stamp, outgoing?.number ?? 0, sequence, tokens?.reliable)
    if (kind !== undefined)
      order!.published(kind, topic, once ? route.linked.peers : NO_PEERS, streams?.peers ?? NO_PEERS)
    this.#schedule()
  }

  #pathWithQueues(path: Dispatched['path'], topic: string): Dispatched['path'] {
    return path === 'local' && this.#c.queues.hasRemote(topic) ? 'direct' : path
  }

  #schedule(): void {
    if (this.#scheduled) return
    this.#scheduled = true
    this.#c.clock.endOfTurn(() => {
      this.#scheduled = false
      this.flush()
    })
  }

  flush(): void {
    this.#direct.flush()
    this.#c.broadcastPublisher.flush()
    this.#c.reliable.flush()
  }

  /**
   * Preserves order across a path change: blocks the topic until receivers confirm the messages on the old path, for at
   * most `limits.stall` ms.
   */
  #fence(topic: string, before: Route, after: Route): void {
    const wanted = new Set(after.interested.map(({ peer }) => peer))
    const peers = before.interested.map(({ peer }) => peer).filter((peer) => wanted.has(peer))
    if (peers.length === 0) return
    const { stats, broadcastPublisher, acknowledgements, outbound, limits } = this.#c
    stats.fences++
    this.#fenced.add(topic)
    this.flush()
    const last = before.broadcast ? broadcastPublisher.last(before.channel) : { number: 0, sent: Promise.resolve() }
    void last.sent.then(() => {
      const done = () => {
        this.#fenced.delete(topic)
        this.pump()
      }
      const onAcknowledged = (_peer: string, _subscribers: number, left: number) => left === 0 && done()
      const token = acknowledgements.askFor(limits.stall, peers, onAcknowledged, done)
      outbound.send(peers, FRAME.sync, encodeSync({ token, channel: before.channel, number: last.number }))
    })
  }

  stop(error: MeshError): void {
    this.flush()
    this.#buffer.stop(error)
  }
}

const NO_PEERS: readonly string[] = []

function pathOf(route: Route, remote: number): PublishResult['path'] {
  if (route.broadcast) return 'gossip'
  return route.interested.length > 0 || remote > 0 ? 'direct' : 'local'
}
