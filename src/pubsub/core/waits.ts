/** The vertices of the wait-for graph in `wait-graph.ts`. */

import type { WaitProbe } from '../../../protocols/publish-subscribe/messages.ts'

/** How far a queue may grow to resolve a deadlock, as a multiple of its limit. */
export const MAX_GROWTH = 4
/** The memory of a queued message beyond its bytes. */
const MESSAGE_OVERHEAD = 256

/** The size of messages as it counts against `Consumer.headroom` and passes. */
export function weightOf(bytes: number, messages = 1): number {
  return bytes + messages * MESSAGE_OVERHEAD
}

/** A subscription, or the backlog of a queue group. */
export interface Consumer {
  /** The weight that it can still take although it is full. Never negative. */
  readonly headroom: number
  /** The total weight that it has finished. */
  readonly consumed: number
  /** Set for a subscription. */
  readonly reader?: Reader
  /** The nodes whose members read a backlog. */
  members?(): Iterable<RemoteObstacle>
}

export interface Reader {
  readonly agent: string
  /** The id of its handler, or undefined if loops read it. */
  readonly handler: string | undefined
  /** Set if user code may be working on a message: a monotonic time before which it had not taken its latest one. */
  readonly workingSince: number | undefined
  /** The nodes that it holds back. */
  readonly publishers: Iterable<string>
}

/** Consumers that only their own node knows individually. */
export interface RemoteObstacle extends Pick<WaitProbe, 'via' | 'name'> {
  readonly peer: string
}

export type Obstacle = Consumer | RemoteObstacle

/** The code that has made a publication. */
export interface Origin {
  /** Set if that was a subscription's handler. */
  readonly handler: string | undefined
  /** Otherwise the publishing agent, and the agent whose message it is handling. Their readers may be waiting. */
  readonly agents: readonly { readonly peer: string; readonly agent: string }[]
}

/** The blocked publications of one origin. */
export interface Waiter {
  readonly id: number
  readonly origin: Origin
  /** When the latest one was blocked, in monotonic ms. */
  readonly blockedAt: number
  /** The obstacles for which it has no pass. */
  obstacles(): readonly Obstacle[]
}
