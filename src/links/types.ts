/** The interfaces between links and the protocols that use them. */

import type { HeaderDecoder } from '../../protocols/envelope/header/header-decoder.ts'
import type { HeaderEncoder } from '../../protocols/envelope/header/header-encoder.ts'
import type { Lane } from '../../protocols/framing/constants.ts'
import type { Hello } from '../../protocols/framing/messages.ts'
import type { WindowBudget } from '../base/core/flow/adaptive-window.ts'
import type { Channel, ConnectionTransport } from '../base/ports.ts'
import type { LinkProgress } from './progress.ts'
import type { Reconnections } from './resumption/reconnections.ts'

export type { Lane }

/**
 * One end of a long-lived stream for one peer, protocol and lane. Counted frames are sent in order. Acknowledgements
 * and replies return on the same stream. The peer opens its own link for its own messages.
 */
export interface Link {
  readonly peer: string
  readonly protocol: string
  readonly lane: Lane
  readonly direction: 'inbound' | 'outbound'
  readonly closed: boolean
  /** `Links.to` no longer returns it. It closes once it has been idle for a round trip. */
  readonly retired?: boolean
  /** The peer's hello, once it is known. */
  readonly reader?: Hello | undefined
  /** The hello that has arrived on this link. Unlike `reader`, it cannot be that of an earlier process. */
  readonly remote?: Hello | undefined
  /** While false, nothing has been transmitted. */
  readonly attached: boolean
  /** Whether the link waits for a new connection with its peer. Frames queue meanwhile. */
  readonly isSuspended?: boolean
  /** Whether the peer has acknowledged every byte, which takes up to a second. Undefined if the link cannot resume. */
  readonly isDelivered?: boolean | undefined
  /** True while there is credit and queue capacity for another counted frame. */
  readonly writable: boolean
  readonly progress: LinkProgress
  /**
   * Queues a frame. `counted` frames (messages, requests, replies, parts) use credit. Others (acknowledgements,
   * cancellations) never wait for it. Returns false if the caller should await `drained()`; the frame is still
   * accepted. Throws `ERR_LINK_CLOSED`, `ERR_QUEUE_FULL` or `ERR_MESSAGE_TOO_LARGE`.
   */
  send(kind: number, body: Uint8Array, counted: boolean): boolean
  /**
   * Like `send` for a counted frame that consists of `start` and `body`, and grows by `expansion` bytes at the
   * receiver. Credit counts the expanded size.
   */
  sendCompact(kind: number, start: Uint8Array, body: Uint8Array, expansion: number): boolean
  /**
   * Sends a frame in order without using credit. Suits frames that are too large for the urgent queue. Never throws.
   */
  sendInOrder(kind: number, body: Uint8Array): void
  /** Resolves when `writable` is true again; rejects with `ERR_LINK_CLOSED`. */
  drained(): Promise<void>
  /** Flushes the current batch without waiting for the end of the event-loop iteration. */
  flush(): void
  /**
   * Charges the expansion of the compact frame that is being handled, which `consumed` must return with its body.
   * Throws `ERR_PROTOCOL` if the peer has exceeded its credit.
   */
  expanded(bytes: number): void
  /** Returns the credit for one processed counted frame with a body of `bytes` bytes. */
  consumed(bytes: number): void
  /** Resets the stream. Violations are counted by `error.code`. */
  abort(error: Error): void
}

/** The protection required between two agents. */
export interface ChannelSecuritySpec {
  /** `Protection` of `protocols/secure-channel`. */
  readonly protection: number
  readonly from: string
  readonly to: string
  /** Equal ids share links. */
  readonly id: string
}

/** Creates the security layer of agent-to-agent links. */
export interface LinkSecurityFactory {
  /** `securitySpec` is given for outbound links. An inbound link adopts the protection that its peer requests. */
  link(securitySpec?: ChannelSecuritySpec): LinkSecurity
}

/** The security layer of one agent-to-agent link. */
export interface LinkSecurity {
  /** Undefined for an inbound link. */
  readonly securitySpec: ChannelSecuritySpec | undefined
  /** Equal for links with the same protection between the same two agents. Undefined before the handshake. */
  readonly terms: string | undefined
  readonly encoder: HeaderEncoder
  readonly decoder: HeaderDecoder
  /** Bytes added per batch and per message. */
  readonly overhead: { readonly batch: number; readonly message: number }
  /** Wraps the host-to-host channel in a secure channel. The handshake timeout starts again at `interruptedAt`. */
  secure(channel: Channel, interruptedAt?: () => number): Channel
  /** Hashes of the messages written since the last call, to be signed. */
  evidence(): Uint8Array | undefined
  /** `'ending'`: a key was rotated and the link should be replaced. `'over'`: a key has expired or was revoked. */
  readonly state: 'good' | 'ending' | 'over'
  /** The received bytes of an incomplete record. */
  readonly held: number
}

/** A protocol that runs on links. */
export interface LinkHandler {
  /** For example `/phoenix/overlay/1.0.0`; the lane's name is appended on the wire. */
  readonly protocol: string
  readonly lanes: readonly Lane[]
  /** Frame kinds that must use credit. Receiving one without the counted bit resets the stream. */
  readonly counted?: ReadonlySet<number>
  /**
   * `body` is a view of a receive buffer. Return true if no view of it was kept, so that the buffer is freed at once.
   * Throw `ERR_PROTOCOL` or `ERR_MALFORMED` to reset the stream and count a violation. Return a counted frame's credit
   * with `link.consumed`.
   */
  frame(link: Link, kind: number, body: Uint8Array): unknown
  opened?(link: Link): void
  closed?(link: Link, error?: Error): void
  /** The protocol's links outlive their connections, and close only when the peer is gone. */
  readonly resumable?: boolean
  /** Called four times a second while the link is suspended and its peer has been silent for the failure timeout. */
  overdue?(link: Link): void
  /** Called before the first frame from a new connection. */
  resumed?(link: Link): void
  /** Supports agent-to-agent secure links. */
  readonly securable?: boolean
  /** Lets the credit window grow on a long path. The protocol must be able to hold whatever the credit admits. */
  readonly adaptiveCredit?: boolean
  /** Carries application messages, to which the batch options apply outside the control lane. */
  readonly batched?: boolean
  /** Maintenance traffic, which does not keep a connection from being pruned. */
  readonly upkeep?: boolean
  /** Exempt from the idle timeout. For small periodic messages, which cost less than reopening the link. */
  readonly staysOpen?: boolean
  /** Retries opening a link until the handshake timeout. For protocols that do not resend queued frames. */
  readonly retryOpen?: boolean
  /** Keeps an idle link open while a reply is outstanding. */
  busy?(link: Link): boolean
}

/** What a flow-control window needs to adapt to the path to a peer. */
export interface WindowSizing {
  /** The memory by which the node's windows may grow. */
  readonly budget: WindowBudget
  /** The latest estimate in ms, if there is one. */
  roundTripTo(peer: string): number | undefined
}

export interface Links {
  readonly reconnections?: Reconnections
  register(handler: LinkHandler): void
  /** The latest `LinkProgress.movedAt` of the open links with a peer, optionally for one protocol. */
  movedAt(peer: string, protocol?: string): number
  /** Monotonic time of the last traffic with a peer that was not upkeep. Infinity while such a link is busy. */
  usedAt(peer: string): number
  /** Whether a link with the peer has a backlog in either direction. */
  isTransferring?(peer: string): boolean
  /** Whether transfers with several peers compete for this node's network link. */
  readonly isCrowded?: boolean
  /**
   * Returns the outbound link, opening it on first use. Frames queue until it is open. Each `transport` and each
   * `securitySpec` has a separate link with its own order.
   */
  to(
    peer: string,
    protocol: string,
    lane: Lane,
    transport?: ConnectionTransport,
    securitySpec?: ChannelSecuritySpec
  ): Link
}
