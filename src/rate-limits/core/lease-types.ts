import type { RateMessage } from '../../../protocols/rate-limits/messages.ts'
import type { RateDefinition } from '../../base/core/token-bucket.ts'
import type { Request } from './token-demand.ts'

export interface LeaseBucketOptions {
  self: string
  /** Another number each time that this node begins to take part. */
  life: number
  id: string
  definition: RateDefinition
  /** Others take part; else the whole limit is here from the first moment on. */
  shared: boolean
  /** Keys held at most. */
  keys: number
  /** Requests that may wait, of all keys together. */
  waiting: number
  /** ms for which a node that was lost counts as cut off rather than dead. */
  forgetAfter: number
}

export type LeaseInput =
  /** Tickets rise. `tokens` are at most capacity + burst. */
  | ({ kind: 'acquire' } & Request)
  | { kind: 'cancel'; ticket: number; key: string }
  /** Everybody who lives knows that this node takes part, and what its former life pledged has lapsed. */
  | { kind: 'settle' }
  /** Another node takes part. */
  | { kind: 'sharer'; peer: string; life: number; among?: number | undefined }
  /** It does so no longer: by its own word, or it was lost. */
  | { kind: 'gone'; peer: string; left: boolean }
  | { kind: 'message'; from: string; message: RateMessage }
  | { kind: 'tick' }

export type LeaseEffect =
  | { kind: 'send'; to: string; message: RateMessage }
  | { kind: 'end'; ticket: number; granted: boolean; remaining: number }
  /** No room for it to wait. */
  | { kind: 'full'; ticket: number }
  /** The first pledge was given, by one of those sharers: others must know, whose parts may be new or not. */
  | { kind: 'pledged'; among: number }
