/** Encodes and decodes standalone terms in Erlang's external term format. */

import { deflateSync, inflateSync } from 'node:zlib'
import { MAX_UNFOLDED, Tag, VERSION } from './constants.ts'
import { malformed, TermInput } from './input.ts'
import { TermOutput } from './output.ts'
import { readTerm } from './term-reader.ts'
import { writeTerm } from './term-writer.ts'
import type { Term } from './terms.ts'

/**
 * Equivalent to `term_to_binary(Term, [{minor_version, 2}])`, the default since OTP 26. With `compressed` (a zlib level
 * from 1 to 9), the term is compressed if that makes it smaller.
 *
 * Throws `ERR_UNREPRESENTABLE`.
 *
 * @example
 * encodeTerm(new Tuple([new Atom('ok'), 'text for a binary', 2n ** 70n]))
 */
export function encodeTerm(term: Term, { compressed = 0 }: { compressed?: number } = {}): Uint8Array {
  const out = new TermOutput()
  out.begin()
  out.byte(VERSION)
  writeTerm(out, term)
  const bytes = out.end()
  return compressed === 0 ? bytes : fold(bytes, compressed)
}

/**
 * Decodes exactly one term, like `binary_to_term`. Binaries in the result are views of `bytes`.
 *
 * Throws `ERR_MALFORMED`, also if a compressed term expands to more than `limit` bytes (default 16 MiB).
 */
export function decodeTerm(bytes: Uint8Array, limit: number = MAX_UNFOLDED): Term {
  const input = openTerm(bytes, limit)
  const term = readTerm(input)
  input.end()
  return term
}

/** Checks the version byte, decompresses if necessary, and returns a reader positioned at the term. */
export function openTerm(bytes: Uint8Array, limit: number = MAX_UNFOLDED): TermInput {
  const input = new TermInput(bytes)
  if (input.byte() !== VERSION) throw malformed('a version other than 131')
  if (bytes[1] !== Tag.compressed) return input
  input.byte()
  return new TermInput(unfold(input, limit))
}

function fold(bytes: Uint8Array, level: number): Uint8Array {
  const folded = deflateSync(bytes.subarray(1), { level })
  if (folded.length + 6 >= bytes.length) return bytes
  const out = new TermOutput(new Uint8Array(folded.length + 6))
  out.byte(VERSION)
  out.head(Tag.compressed, bytes.length - 1)
  out.raw(folded)
  return out.bytes
}

function unfold(input: TermInput, limit: number): Uint8Array {
  const size = input.word()
  if (size > limit) throw malformed(`${size} bytes when decompressed; the limit is ${limit}`)
  const folded = input.take(input.limit - input.position)
  const { buffer, engine } = inflate(folded, size)
  if (buffer.length !== size || engine.bytesWritten !== folded.length)
    throw malformed('a size other than the declared one')
  return new Uint8Array(buffer.buffer, buffer.byteOffset, size)
}

function inflate(folded: Uint8Array, size: number): Inflated {
  try {
    return inflateSync(folded, { maxOutputLength: Math.max(size, 1), info: true }) as unknown as Inflated
  } catch {
    throw malformed('invalid compressed data')
  }
}

/** The result of zlib with `info: true`, which Node's type definitions omit. */
interface Inflated {
  buffer: Buffer
  engine: { bytesWritten: number }
}
