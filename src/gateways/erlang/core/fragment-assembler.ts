/** Reassembles fragmented messages of the Erlang distribution protocol. */

import { MAX_SEQUENCES } from '../../../../protocols/distributed-erlang/constants.ts'
import { MeshError } from '../../../../protocols/errors.ts'

interface Sequence<Head> {
  readonly head: Head
  readonly parts: Uint8Array[]
  /** Id of the latest fragment. Ids count down to 1. */
  last: bigint
}

/**
 * Fragments of one sequence arrive in order, but sequences may interleave. Holds at most `maxBytes` in at most 256
 * sequences. Exceeding either limit throws, which closes the connection.
 */
export class FragmentAssembler<Head> {
  readonly #maxBytes: number
  readonly #sequences = new Map<bigint, Sequence<Head>>()
  #bytes = 0

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes
  }

  /** Starts a sequence of `count` fragments. `head` is returned with the complete message. */
  begin(sequence: bigint, count: bigint, head: Head, part: Uint8Array): void {
    if (this.#sequences.has(sequence) || count < 2n)
      throw protocolError('a fragment sequence that is already open or has fewer than two fragments')
    if (this.#sequences.size >= MAX_SEQUENCES) throw protocolError(`more than ${MAX_SEQUENCES} sequences of fragments`)
    this.#sequences.set(sequence, { head, parts: [this.#held(part)], last: count })
  }

  /** Returns the head and all parts once the last fragment has arrived. */
  add(sequence: bigint, id: bigint, part: Uint8Array): { head: Head; parts: Uint8Array[] } | undefined {
    const known = this.#sequences.get(sequence)
    if (known === undefined || id !== known.last - 1n) throw protocolError('a fragment out of order')
    known.parts.push(this.#held(part))
    known.last = id
    if (id > 1n) return undefined
    this.#sequences.delete(sequence)
    for (const { length } of known.parts) this.#bytes -= length
    return known
  }

  #held(part: Uint8Array): Uint8Array {
    this.#bytes += part.length
    if (this.#bytes > this.#maxBytes) throw protocolError(`more than ${this.#maxBytes} bytes in fragments`)
    return part
  }
}

function protocolError(what: string): MeshError {
  return new MeshError('ERR_PROTOCOL', `The Erlang node sent ${what}`)
}
