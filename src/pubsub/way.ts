/**
 * A way is one mechanism by which publications travel, such as a broadcast or the cursors of a log. Each way has a
 * folder with a factory. This file is the contract between the ways and the rest of publish-subscribe.
 */

import type { Missed } from '../../protocols/publish-subscribe/missed-codec.ts'
import type { Link } from '../links/types.ts'
import type { Coalescer } from '../telemetry/coalesce.ts'
import type { Acknowledgements } from './common/acknowledgements.ts'
import type { CompactFrames } from './common/compact-frames.ts'
import type { IncidentReporter } from './common/incident-reporter.ts'
import type { PubSubLimits } from './common/limits.ts'
import type { PublisherLinks } from './common/publisher-links.ts'
import type { PubSubStats } from './common/stats.ts'
import type { SteadyClock } from './common/steady-clock.ts'
import type { Transit } from './common/transit.ts'
import type { Memory, PubSubComponents } from './common/types.ts'
import type { InterestAnnouncer } from './interest/interest-announcer.ts'
import type { InterestView, PeerListener } from './interest/interest-view.ts'
import type { PeerClocks } from './interest/peer-clocks.ts'
import type { Rendezvous } from './interest/rendezvous.ts'
import type { Publisher } from './publisher.ts'
import type { Backpressure } from './subscription/backpressure.ts'
import type { LocalSubscriptions, SubscriptionIndex } from './subscription/local-subscriptions.ts'
import type { OpenSubscription, SubscribeRequest } from './subscription/open-subscription.ts'
import type { PublicationDispatcher } from './subscription/publication-dispatcher.ts'
import type { ReliableSubscription } from './subscription/reliable-subscription.ts'
import type { LocalSubscription } from './subscription/subscription.ts'
import type { Blocker, TopicRoutes, WaySender } from './topic-routes.ts'

export type { Blocker, SubscribeRequest, WaySender }

/** A way omits the members that it does not need. */
export interface Way {
  /** Handlers of the frames that use link credit, by frame kind. The receiver returns the credit. */
  readonly frames?: FrameHandlers
  /** Handlers of the frames that need no credit, by frame kind. */
  readonly controlFrames?: FrameHandlers
  /** Follows the membership view. */
  readonly peers?: PeerListener | readonly PeerListener[]
  /** Opens the way's kind of subscription. */
  subscribe?(request: SubscribeRequest): Subscribed
  /** A peer reports publications that a queue group will not get. */
  missed?(peer: string, notice: Missed): void
  /** A link has capacity again. */
  linkWritable?(): void
  /** A link has closed, so frames on it may have been lost. */
  linkClosed?(link: Link): void
  /** A link continues on a new connection, so its next frames may be old. */
  linkResumed?(link: Link): void
  /** Loads stored state. */
  open?(memory: Memory): Promise<void> | void
  /** Advances a graceful stop and returns how much is left to send. Called repeatedly until all ways return 0. */
  drain?(): number
  /** The number of at-least-once publications that `stop` would lose now. */
  unsent?(): number
  stop?(): Promise<void> | void
}

/** `body` is valid only during the call. Throws `ERR_MALFORMED` or `ERR_PROTOCOL` to reset the link. */
export type FrameHandler = (link: Link, body: Uint8Array) => void
export type FrameHandlers = Readonly<Record<number, FrameHandler>>

export interface Subscribed {
  readonly subscription: OpenSubscription
  /** Resolves once publishers serve the subscription. */
  announce(): Promise<void>
  /** Called if the subscription's `ready` rejects. */
  failed?(error: unknown): void
}

/** The components that all ways share. */
export interface WayContext extends Omit<PubSubComponents, 'limits'> {
  /** This node's peer ID. */
  readonly self: string
  readonly limits: PubSubLimits
  readonly stats: PubSubStats
  readonly coalescer: Coalescer
  readonly incidents: IncidentReporter
  readonly stopped: AbortSignal
  readonly view: InterestView
  readonly steady: SteadyClock
  readonly peerClocks: PeerClocks
  readonly announcer: InterestAnnouncer
  readonly rendezvous: Rendezvous
  readonly outbound: PublisherLinks
  readonly transit: Transit
  /** Sends a peer a notice of missed publications. Returns false if the peer is not in the view, or its link fails. */
  sendMissed(peer: string, notice: Missed): boolean
  readonly acknowledgements: Acknowledgements
  readonly compactFrames: CompactFrames
  readonly arrivals: PublicationDispatcher
  /** This node's at-most-once subscriptions. */
  readonly local: LocalSubscriptions<LocalSubscription>
  /** This node's at-least-once subscriptions that start at the end of the logs and keep causal order. */
  readonly reliableLocal: SubscriptionIndex<ReliableSubscription>
  /** Backpressure from at-most-once subscriptions, which withholds link credit. */
  readonly pressure: Backpressure
  readonly publisher: Publisher
  readonly routes: TopicRoutes
}
