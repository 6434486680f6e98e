/** Exports of the HyParView protocol. */

export * from './codec.ts'
export * from './constants.ts'
export type * from './messages.ts'

// Former names, kept for compatibility.

export {
  /** @deprecated Use `RATE_LIMIT`. */
  RATE_LIMIT as HEEDED
} from './constants.ts'
