/** An ordered byte stream between two processes, over any transport. */
export interface Pipe {
  /** Always accepts the bytes. If it returns false, wait for `drained()`. */
  write(bytes: Uint8Array): boolean
  drained(): Promise<void>
  onBytes: (chunk: Uint8Array) => void
  close(): void
}

/** A transport for pipes. */
export interface Wire {
  /** Resolves with the address to dial. */
  listen(accept: (pipe: Pipe) => void): Promise<{ address: string; close(): Promise<void> }>
  dial(address: string): Promise<{ open(): Promise<Pipe>; close(): Promise<void> }>
}
