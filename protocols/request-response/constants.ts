/** Identifiers and limits of the request-response protocol. */

/** Request-response protocol id. The lane name is appended on the wire. */
export const PROTOCOL = '/phoenix/request-response/1.0.0'

export const Kind = {
  /** Client to server. Counted. Body: call, ms left (0: no deadline), flags, header, data. */
  request: 0x10,
  /** Server to client, ends the call. Counted. Body: call, header, data. */
  reply: 0x11,
  /** Server to client, ends the call. Body: MessagePack [call, name, code, message, retryable, thrown]. */
  fail: 0x12,
  /**
   * One element of a stream: of the replies (server) or of the request's data (client). Counted. Body: call, header,
   * data.
   */
  part: 0x13,
  /** The stream of parts is complete. Body: call. */
  end: 0x14,
  /** Client to server: cancels the call. Server to client: the answer of a moving call is lost. Body: call. */
  cancel: 0x15,
  /** Either direction: grants additional stream credit. Body: call, parts, bytes. */
  more: 0x16,
  /** Server to client: the call waits for a handler slot. Body: call. */
  queued: 0x17,
  /** Server to client: the handler has started. Body: call. */
  started: 0x18,
  /** Server to client, for a movable call: the answer is large and waits for `resume`. Body: call, ticket. */
  move: 0x19,
  /** Client to server: continues a moving call on this stream, under a new number. Body: call, ticket, parts, bytes. */
  resume: 0x1a,
  /** Server to client, for a call with the `elastic` flag: its timeout has passed. Body: call. */
  expired: 0x1b,
  /** The server has started an elastic deadline again, for a transfer that the client cannot see. */
  renewed: 0x1c
} as const

/** Flags of a request. */
export const RequestFlag = {
  /** The client expects `part` frames and an `end` instead of one reply. */
  stream: 0x01,
  /** The request's data is a stream that follows as parts. */
  streamed: 0x02,
  /** The client has a better transport for a large answer. */
  movable: 0x04,
  /** The client wants a `move` for an answer that would delay other calls. */
  separable: 0x08,
  /** The timeout does not run while the call waits for the network. */
  elastic: 0x10
} as const

/** Initial credit of a stream of parts. A slow reader never grants more. */
export const PART_WINDOW = { parts: 64, bytes: 1 << 20 } as const

/** Maximum open calls on one stream. */
export const MAX_CALLS = 65_536

/** A movable call moves before the data of its reply, or of all its parts, exceeds this many bytes. */
export const MOVE_ABOVE_BYTES = 65_536
/** How long a server waits for `resume`, in ms. */
export const MOVE_TIMEOUT_MS = 30_000
