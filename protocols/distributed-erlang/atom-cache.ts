import { isUtf8 } from 'node:buffer'
import { cachedString } from '../envelope/bytes/string-cache.ts'
import { malformed, type TermInput } from '../envelope/erlang-term/input.ts'
import { CACHE_PLACES } from './constants.ts'

/** The atom cache of one Erlang connection: 2,048 slots assigned by the peer. Headers must be read in order. */
export class AtomCache {
  readonly #slots: (string | undefined)[] = new Array(CACHE_PLACES).fill(undefined)

  /** Reads a header's atom references. Returns the names, indexed as the following message refers to them. */
  read(input: TermInput): readonly string[] {
    const count = input.byte()
    const names: string[] = []
    if (count === 0) return names
    const { bytes } = input
    const flags = input.skip((count >> 1) + 1)
    // One nibble per atom, plus one that selects two-byte lengths.
    const half = (i: number): number => (bytes[flags + (i >> 1)]! >> ((i & 1) << 2)) & 0x0f
    const long = (half(count) & 1) === 1
    for (let i = 0; i < count; i++) {
      const flag = half(i)
      const slot = ((flag & 7) << 8) | input.byte()
      if (flag & 8) this.#slots[slot] = readName(input, long ? input.short() : input.byte())
      const name = this.#slots[slot]
      if (name === undefined) throw malformed('reference to an empty atom cache slot')
      names.push(name)
    }
    return names
  }
}

function readName(input: TermInput, length: number): string {
  const from = input.skip(length)
  const known = cachedString(input.bytes, from, from + length)
  if (known !== undefined) return known
  const text = input.bytes.subarray(from, from + length)
  if (!isUtf8(text)) throw malformed('atom is not valid UTF-8')
  return Buffer.prototype.utf8Slice.call(text, 0, length)
}
