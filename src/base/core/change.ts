/** One put or delete in an atomic write to a key-value store. */
export interface Change {
  readonly key: string
  /** Undefined deletes the key. */
  readonly value: Uint8Array | undefined
}
