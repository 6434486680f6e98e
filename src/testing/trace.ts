import zlib from 'node:zlib'
import { sha256 } from 'multiformats/hashes/sha2'

type Fields = [
  time: number,
  from: string,
  to: string,
  event: string,
  protocol: string,
  length: number,
  sum: number | undefined
]

/**
 * A log of simulated network traffic and disk writes. Each line is `time from to event protocol bytes checksum`, with
 * the path as the protocol for disk writes. Runs with the same seed produce identical lines.
 */
export class Trace {
  #lines: string[] | undefined
  /** Most traces are never read, so events are formatted only from the first use of `lines` on. */
  readonly #unformatted: Fields[] = []

  get lines(): string[] {
    return (this.#lines ??= this.#unformatted.splice(0).map(format))
  }

  add(time: number, from: string, to: string, event: string, protocol = '-', bytes?: Uint8Array): void {
    const fields: Fields = [time, from, to, event, protocol, bytes?.length ?? 0, bytes && zlib.crc32(bytes)]
    if (this.#lines === undefined) this.#unformatted.push(fields)
    else this.#lines.push(format(fields))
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

/** `join` makes one flat string. A template would retain a tree of a dozen for the garbage collector to copy. */
function format([time, from, to, event, protocol, length, sum]: Fields): string {
  return [time.toFixed(3), from, to, event, protocol, length, sum?.toString(16) ?? '-'].join(' ')
}
