/** Options, inputs and effects of the rate-limit state machine. */

import type { Quota, RateMessage } from '../../../protocols/rate-limits/messages.ts'
import type { RateDefinition } from '../../base/core/flow/token-bucket.ts'
import type { Request } from './token-demand.ts'

export interface LeaseBucketOptions {
  self: string
  /** Differs each time this node joins the limit. */
  life: number
  id: string
  definition: RateDefinition
  /** If false, this node owns the whole limit from the start. */
  shared: boolean
  /** The maximum number of keys. */
  keys: number
  /** The budget of waiting requests, which the keys share. */
  waiting: number
  /** How long a failed node keeps its share because it may only be partitioned, in ms. */
  forgetAfter: number
}

/** What another node announces about its part in the limit. `RateEntry` describes the fields. */
export interface Participation {
  life: number
  among?: number | undefined
  /** The quota that it declares. Default: this node's. */
  quota?: Quota | undefined
  reserved?: number | undefined
  reach?: number | undefined
}

export type LeaseInput =
  /** Tickets must increase, and `tokens` must not exceed capacity + burst. */
  | ({ kind: 'acquire' } & Request)
  | { kind: 'cancel'; ticket: number; key: string }
  /** All live members know that this node has joined, and the pledges of its previous run have expired. */
  | { kind: 'settle' }
  /** Another node has joined the limit or changed its announcement. */
  | ({ kind: 'sharer'; peer: string } & Participation)
  /** A node has left the limit or, if `left` is false, failed. */
  | { kind: 'gone'; peer: string; left: boolean }
  | { kind: 'message'; from: string; message: RateMessage }
  | { kind: 'tick' }

export type LeaseEffect =
  | { kind: 'send'; to: string; message: RateMessage }
  | { kind: 'end'; ticket: number; granted: boolean; remaining: number }
  /** The request exceeds the limit on waiters or keys. */
  | { kind: 'full'; ticket: number }
  /**
   * This node made its first pledge. Peers need the participants' fingerprint to tell whether their own shares are
   * unused.
   */
  | { kind: 'pledged'; among: number }
  /** These fields of this node's announcement have changed. */
  | { kind: 'announce'; reserved: number | undefined; reach: number | undefined }
  /** The lowest declared quota has changed. */
  | { kind: 'quota'; quota: Quota }
  /** `count` more requests have been waiting for some seconds because they exceed `reach`. */
  | { kind: 'stalled'; count: number; reach: number }
  /** The request has exceeded the reachable share for too long, and is given up. */
  | { kind: 'unreachable'; ticket: number; tokens: number; reach: number }
