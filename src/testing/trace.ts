import { sha256 } from 'multiformats/hashes/sha2'

/**
 * A log of simulated network traffic and disk writes. Each line is `time from to event protocol bytes checksum`, with
 * the path as the protocol for disk writes. Runs with the same seed produce identical lines.
 */
export class Trace {
  readonly lines: string[] = []

  add(time: number, from: string, to: string, event: string, protocol = '-', bytes?: Uint8Array): void {
    const content = bytes === undefined ? '0 -' : `${bytes.length} ${checksum(bytes).toString(16)}`
    // `join` makes one flat string. A template would retain a tree of a dozen for the garbage collector to copy.
    this.lines.push([time.toFixed(3), from, to, event, protocol, content].join(' '))
  }

  /** SHA-256 of all lines, in hexadecimal. */
  digest(): string {
    const { digest } = sha256.digest(new TextEncoder().encode(this.toString())) as { digest: Uint8Array }
    return Buffer.from(digest).toString('hex')
  }

  toString(): string {
    return this.lines.join('\n')
  }
}

/** FNV-1a: enough to tell that two runs differ. */
function checksum(bytes: Uint8Array): number {
  let hash = 0x811c9dc5
  for (let i = 0; i < bytes.length; i++) hash = Math.imul(hash ^ bytes[i]!, 0x01000193)
  return hash >>> 0
}
