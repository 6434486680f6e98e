/** Exports of the sealed message protocol. */

export * from './codec.ts'
export * from './constants.ts'
export type * from './messages.ts'
export * from './protection.ts'

// Former names, kept for compatibility.

export {
  /** @deprecated Use `MAX_SEALED`. */
  MAX_SEALED as MOST_SEALED,
  /** @deprecated Use `MAX_SIGNED`. */
  MAX_SIGNED as MOST_SIGNED
} from './constants.ts'
