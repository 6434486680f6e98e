/** Exports of the publish-subscribe protocol. */

export * from './codec.ts'
export * from './constants.ts'
export type * from './messages.ts'

// Former names, kept for compatibility.

export {
  /** @deprecated Use `decodeStreamAck`. */
  decodeStreamAck as decodeTaken,
  /** @deprecated Use `encodeStreamAck`. */
  encodeStreamAck as encodeTaken
} from './codec.ts'
export type {
  /** @deprecated Use `StartPosition`. */
  StartPosition as Beginning,
  /** @deprecated Use `StreamAck`. */
  StreamAck as Taken
} from './messages.ts'
