/** Exports of the point-to-point protocol. */

export * from './codec.ts'
export * from './constants.ts'
export * from './messages.ts'

// Former names, kept for compatibility.

export {
  /** @deprecated Use `ProducerSequence`. */
  type ProducerSequence as Place,
  /** @deprecated Use `readProducerSequence`. */
  readProducerSequence as readPlace,
  /** @deprecated Use `writeProducerSequence`. */
  writeProducerSequence as writePlace
} from './codec.ts'
