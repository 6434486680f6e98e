/** Options, inputs and effects of the rate-limit state machine. */

import type { Bucket, Quota, RateMessage, Reservation } from '../../../protocols/rate-limits/messages.ts'
import type { RateDefinition } from '../../base/core/flow/token-bucket.ts'
import type { Request } from './token-demand.ts'

export interface LeaseBucketOptions {
  self: string
  /** When this node created the limit, in ms since the Unix epoch. */
  life: number
  id: string
  definition: RateDefinition
  /** The maximum number of keys. */
  keys: number
  /** The budget of waiting requests, which the keys share. */
  waiting: number
  /** The most waiting requests of one key. */
  waitingPerKey: number
  /** The least time for which a failed node keeps its share because it may only be partitioned, in ms. */
  forgetAfter: number
  /** The time in ms since the Unix epoch. Reservations expire by it, so that passing one on does not extend it. */
  wallTime: () => number
}

/** What another node announces about its part in the limit. `RateEntry` describes the fields. */
export interface Participation {
  life: number
  since: number
  /** The quota that it declares. Default: this node's. */
  quota?: Quota | undefined
  reserved?: Reservation | undefined
  informed?: boolean | undefined
  joining?: boolean | undefined
  durable?: boolean | undefined
  stopping?: boolean | undefined
}

export type LeaseInput =
  /** Tickets must increase, and `tokens` must not exceed capacity + burst. */
  | ({ kind: 'acquire' } & Request)
  | { kind: 'cancel'; ticket: number; key: string }
  /** Adds buckets that were stored `age` ms ago. `rest` is the bucket of all other keys. */
  | { kind: 'restore'; buckets: readonly Bucket[]; rest: number; age: number; reserved: Reservation }
  /** The previous process has crashed while `count` participants were alive. */
  | { kind: 'recover'; count: number }
  /** This node may use its share: its stored buckets are restored, and all live members know that it takes part. */
  | { kind: 'settle' }
  /** This node has lost or regained the mesh, which resets its seniority. It grants nothing until it settles. */
  | { kind: 'unsettle'; since: number }
  /** This node is about to stop. It takes no more tokens from the buckets, and hands them over. */
  | { kind: 'leave' }
  /** Another node has joined the limit or changed its announcement. */
  | ({ kind: 'sharer'; peer: string } & Participation)
  /** A node has left the limit or, if `left` is false, failed. `crashed` is true if its process is known to have ended. */
  | { kind: 'gone'; peer: string; left: boolean; crashed?: boolean }
  | { kind: 'message'; from: string; message: RateMessage }
  | { kind: 'tick' }

export type LeaseEffect =
  | { kind: 'send'; to: string; message: RateMessage }
  | { kind: 'end'; ticket: number; granted: boolean; remaining: number }
  /** The request exceeds the limit on waiting requests or on keys. */
  | { kind: 'full'; ticket: number; of: 'waiting' | 'keys' }
  /** The reservation that this node announces has changed. */
  | { kind: 'announce'; reserved: Reservation }
  /** The lowest declared quota has changed. */
  | { kind: 'quota'; quota: Quota }
  /** `count` more requests have been waiting for some seconds because they exceed `reach`. */
  | { kind: 'stalled'; count: number; reach: number }
  /** The request has exceeded the reachable share for too long, and is given up. */
  | { kind: 'unreachable'; ticket: number; tokens: number; reach: number }
