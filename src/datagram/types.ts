/** The interface through which senders use the datagram transport. */

import type { ConnectionTransport } from '../base/ports.ts'
import type { ClientCall, Requester } from '../messaging/calls/client-call.ts'
import type { Draft } from '../messaging/outgoing/message-builder.ts'
import type { Tracked } from '../messaging/point-to-point/link-state.ts'

/** A reliable send that can fall back to a stream. */
export interface TransportRecord {
  /** The transport used, updated on fallback. Undefined means the default connection. */
  way: 'datagram' | ConnectionTransport | undefined
}

export interface DatagramTransport {
  /**
   * True if `qos.latency` is `'realtime'`, the path is open, and the message fits a packet and the congestion window.
   * Otherwise the caller uses a stream. Also starts negotiation or probing when needed.
   */
  takes(peer: string, message: Draft): boolean
  /** Whether the path to the peer is open. Has no side effects. */
  isOpen(peer: string): boolean
  /** Sends at most once. Like `track` and `request`, it must directly follow a successful `takes`. */
  post(peer: string, message: Draft): void
  /** Sends with acknowledgement. Unless this throws, exactly one callback of `entry` is called. */
  track(peer: string, message: Draft, attempt: number, entry: Tracked & TransportRecord): void
  /** Sends a request. Retransmissions never run the handler twice. `deadline` is in monotonic ms. */
  request(
    peer: string,
    message: Draft,
    requester: Requester,
    deadline: number | undefined,
    record: TransportRecord
  ): ClientCall
}
