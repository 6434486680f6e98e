/** Exports of the causality protocol. */

export * from './block-decoder.ts'
export * from './block-encoder.ts'
export * from './codec.ts'
export * from './constants.ts'
export * from './dependency.ts'
export type * from './messages.ts'

// Former names, kept for compatibility.

export {
  /** @deprecated Use `writeText` of the envelope protocol. */
  writeText as writeName
} from '../envelope/bytes/varint.ts'
export {
  /** @deprecated Use `DeliveryPath`. */
  DeliveryPath as Way,
  /** @deprecated Use `deliveryPathOf`. */
  deliveryPathOf as wayOf,
  /** @deprecated Use `isDualPath`. */
  isDualPath as isTwofold
} from './constants.ts'
export {
  /** @deprecated Use `ReceivedDependency`. */
  ReceivedDependency as Heard
} from './dependency.ts'
