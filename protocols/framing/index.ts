/** Exports of the link framing. */

export * from './constants.ts'
export * from './frame-reader.ts'
export * from './frame-writer.ts'
export * from './messages.ts'

// Former names, kept for compatibility.

export {
  /** @deprecated Use `coalesceChunks`. */
  coalesceChunks as joinCrumbs
} from './frame-reader.ts'
