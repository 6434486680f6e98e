/** Types for the quinn bindings in `@chainsafe/libp2p-quic` 2.1.1, which declares them as `any`. */

export interface NativeConnection {
  /** Rejects once the connection has closed. */
  inboundStream(): Promise<NativeStream>
  outboundStream(): Promise<NativeStream>
  /** Smoothed round-trip time in whole ms. */
  rtt(): number
}

export interface NativeStream {
  id(): string
  /** Reads up to `length` bytes, or null at the end. Rejects on a reset or a lost connection. */
  read(length: number): Promise<Uint8Array | null>
  /** Resolves once quinn has copied the bytes. Concurrent writes may be reordered. */
  write(bytes: Uint8Array): Promise<void>
  finishWrite(): Promise<void>
  resetWrite(): Promise<void>
  stopRead(): Promise<void>
}
