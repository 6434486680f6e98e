/** Limits and effects of the causal-order state machine. */

import type { DeliveryPath } from '../../../protocols/causality/constants.ts'
import type { ClockQuery, Fill, Missing, Statement } from '../../../protocols/causality/messages.ts'

export interface CausalLimits {
  /** How long a message waits for an unaccounted predecessor, in ms. Default 5,000. */
  gapTimeout: number
  /** Maximum held messages. Default 8,192, which is two link credit windows. */
  waiting: number
  /** Maximum bytes of held messages. Default 16 MiB, like an agent's mailbox. */
  waitingBytes: number
  /** The bytes by which flow-control windows have grown. Both limits stretch by as much. */
  windows?: { readonly used: number }
  /** Whether the peer's window for at-least-once publications may have grown. Their excess then does not count. */
  isDistant?: (peer: string) => boolean
}

export const DEFAULT_CAUSAL_LIMITS: CausalLimits = { gapTimeout: 5_000, waiting: 8_192, waitingBytes: 2 ** 24 }

/** `T` is a message for this host's agents or subscriptions. */
export type CausalEffect<T> =
  /** Deliver the message. `waited` gives the sequence numbers that it waited for, by producer. */
  | { kind: 'deliver'; item: T; waited: Readonly<Record<string, number>> | undefined }
  /** The message is held. `crowded` asks for backpressure on its sender. */
  | { kind: 'wait'; item: T; crowded: boolean }
  /** The message arrived after its position was passed. */
  | { kind: 'late'; item: T }
  | { kind: 'ask'; peer: string; statement: Statement }
  | { kind: 'passed'; peer: string; statement: Statement }
  | { kind: 'missing'; peer: string; missing: Missing }
  | { kind: 'fill'; peer: string; fill: Fill }
  | { kind: 'coming'; peer: string; epoch: number; way: DeliveryPath }
  | { kind: 'clock-query'; peer: string; query: ClockQuery }
  /** The producer's message `number` was skipped at a timeout or a limit, or is a late broadcast. */
  | { kind: 'gap'; producer: string; number: number; reason: 'timeout' | 'full' | 'late' }
