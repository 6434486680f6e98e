/** What a subscription offers to the handler form of `subscribe()`, and what it needs for it. */

import type { Message } from '../../../protocols/envelope/message/message.ts'
import type { MeshError } from '../../../protocols/errors.ts'
import type { Cursor } from '../../../protocols/replicated-topics/messages.ts'
import type { Failure } from './core/retry-schedule.ts'

export type { Failure }

/** The key of an internal subscribe option. It is true if a handler reads the subscription. */
export const HANDLED: unique symbol = Symbol('handled')

/** An iterator whose reader reports each outcome. `attempts` is missing if no message is delivered again. */
export interface HandlerLoop extends AsyncIterator<Message> {
  readonly attempts?: Attempts | undefined
}

export interface Attempts {
  /** The number of the current message's attempt, from 1. */
  current(): number
  /** Ends that attempt. Resolves once any dead letter is stored. Never rejects. */
  end(failure?: Failure): Promise<void>
}

export interface FailedPublication {
  readonly bytes: Uint8Array
  /** Set if it was read from the topics group. `after` is its sequence number. */
  readonly cursor?: Cursor | undefined
}

export interface HandlerPolicy {
  /**
   * Identifies the subscription with its agent, or the queue group. Idempotency keys derive from it, so keep its form.
   */
  readonly id: string
  readonly maxRetries: number
  /** Stores a dead letter. Resolves with false if the subscription has closed before that. Never rejects. */
  giveUp(publication: FailedPublication, error: MeshError, attempts: number): Promise<boolean>
  /** Stores a gap as a dead letter. Never rejects. */
  keepGap(error: MeshError): Promise<void>
}
