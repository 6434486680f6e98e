/** One key's next value. */
export interface Change {
  readonly key: string
  /** Undefined deletes the key. */
  readonly value: Uint8Array | undefined
}
