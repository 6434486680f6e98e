import type { HeaderDecoder } from '../../protocols/envelope/header-decoder.ts'
import type { HeaderEncoder } from '../../protocols/envelope/header-encoder.ts'
import type { Lane } from '../../protocols/framing/constants.ts'
import type { Channel, ConnectionTransport } from '../base/ports.ts'

export type { Lane }

/**
 * One end of a long-lived stream: peer × protocol × lane. Frames leave in the order they were sent. What flows back
 * (acknowledgements, replies) uses the same stream; a peer that wants to send on its own opens its own.
 */
export interface Link {
  readonly peer: string
  readonly protocol: string
  readonly lane: Lane
  readonly direction: 'inbound' | 'outbound'
  readonly closed: boolean
  /** False while nothing can have left yet. */
  readonly attached: boolean
  /** True while credit and queue have room for another counted frame. */
  readonly writable: boolean
  /**
   * Puts a frame into the batch being built. `counted` frames (messages, requests, replies, parts) use credit; the
   * others (acknowledgements, cancellations) never wait for it. Returns false when the sender should wait for
   * `drained()`; the frame was taken all the same.
   * Throws `ERR_LINK_CLOSED`; `ERR_QUEUE_FULL` when the link's queue bound is passed; `ERR_MESSAGE_TOO_LARGE`.
   */
  send(kind: number, body: Uint8Array, counted: boolean): boolean
  /** A frame that costs no credit and keeps its place: for what is too much to overtake the rest. Never throws. */
  sendInOrder(kind: number, body: Uint8Array): void
  /** Resolves when `writable` is true again; rejects with `ERR_LINK_CLOSED`. */
  drained(): Promise<void>
  /** Sends what is batched now, without waiting for the end of the turn. */
  flush(): void
  /** Gives the sender back the credit for one counted frame of `bytes` body bytes that was received and is done with. */
  consumed(bytes: number): void
  /** Costs the peer this stream; counted by `error.code`. */
  abort(error: Error): void
}

/** What protects the messages of one agent to another. */
export interface ChannelSecuritySpec {
  /** `Protection` of `protocols/secure-channel`. */
  readonly protection: number
  readonly from: string
  readonly to: string
  /** Those with the same share their links. */
  readonly id: string
}

/** Makes links secure between agents. */
export interface LinkSecurityFactory {
  /** `securitySpec`: of a link that is opened here; whoever answers protects it in the same way. */
  link(securitySpec?: ChannelSecuritySpec): LinkSecurity
}

/** What a link has where it carries what one agent says to another, and what protects that. */
export interface LinkSecurity {
  /** Undefined where the peer opened it. */
  readonly securitySpec: ChannelSecuritySpec | undefined
  readonly encoder: HeaderEncoder
  readonly decoder: HeaderDecoder
  /** Bytes that it adds to each batch, and to a batch for each message. */
  readonly overhead: { readonly batch: number; readonly message: number }
  /** Puts the agents' own protection on the channel of their hosts. */
  secure(channel: Channel): Channel
  /** What proves the messages that were written since the last call. */
  evidence(): Uint8Array | undefined
  /** `'ending'`: another link is to take its place. `'over'`: a key of it counts no longer. */
  readonly state: 'good' | 'ending' | 'over'
  /** Monotonic ms since when part of what came waits for the rest; -1: none. */
  readonly unfinishedSince: number
}

/** What a protocol brings to the links: its id, and what to do with frames. */
export interface LinkHandler {
  /** For example `/phoenix/overlay/1.0.0`; the lane's name is appended on the wire. */
  readonly protocol: string
  readonly lanes: readonly Lane[]
  /** The kinds that must cost credit: one that comes without costs its sender the stream. */
  readonly counted?: ReadonlySet<number>
  /**
   * `body` is a view that is valid during the call only. Throwing costs the peer the stream and is counted: throw
   * `MeshError('ERR_PROTOCOL' | 'ERR_MALFORMED', …)`. A counted frame's credit must be given back by `link.consumed`.
   */
  frame(link: Link, kind: number, body: Uint8Array): void
  opened?(link: Link): void
  closed?(link: Link, error?: Error): void
  /** Agents may have what they say over it protected. */
  readonly securable?: boolean
  /** Its links are there because of the connection: they are no reason to keep it. */
  readonly upkeep?: boolean
  /** Nobody sends again what waits for a link that cannot be opened: it is tried for as long as a handshake may take. */
  readonly patient?: boolean
  /** True while an idle link must stay open: something is still expected over it. */
  busy?(link: Link): boolean
}

export interface Links {
  register(handler: LinkHandler): void
  /**
   * The outbound link, opened on first use: frames sent meanwhile wait in its bounded queue. Each `transport` that is asked for
   * has a link of its own beside the one without, and keeps an order of its own; so has each `securitySpec`.
   */
  to(
    peer: string,
    protocol: string,
    lane: Lane,
    transport?: ConnectionTransport,
    securitySpec?: ChannelSecuritySpec
  ): Link
}
