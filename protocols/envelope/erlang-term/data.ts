import { Kind } from '../values/kinds.ts'
import { plainForm } from '../values/plain-form.ts'
import { openTerm } from './codec.ts'
import { VERSION } from './constants.ts'
import { readData } from './data-reader.ts'
import { writeData } from './data-writer.ts'
import { FULL, TermOutput } from './output.ts'

/** Encodes and decodes message data as a standalone Erlang term, compatible with `binary_to_term`. */

/** The shared writer. Undefined while in use, because a getter may call `pack` re-entrantly. */
let idle: TermOutput | undefined = new TermOutput()

/** Encodes a value into bytes that the caller owns. Throws `ERR_UNREPRESENTABLE` with a path that starts at `root`. */
export function pack(value: unknown, root?: string): Uint8Array {
  const out = idle ?? new TermOutput()
  idle = undefined
  out.begin()
  try {
    out.byte(VERSION)
    writeData(out, value)
    return out.end()
  } catch {
    // `plainForm` encounters the same problem and reports its path.
    return pack(plainForm(value, REFUSED, 'an Erlang term', root), root)
  } finally {
    idle = out
  }
}

const REFUSED = Kind.refused | Kind.loneSurrogate

/** Encodes into `target` at offset `at`. Returns the end offset, or -1 if the value does not fit. */
export function packInto(value: unknown, target: Uint8Array, at: number): number {
  const out = new TermOutput(target, at)
  try {
    out.byte(VERSION)
    writeData(out, value)
    return out.position
  } catch (cause) {
    return cause === FULL ? -1 : packInto(plainForm(value, REFUSED, 'an Erlang term'), target, at)
  }
}

/** Decodes exactly one value. Byte arrays in the result are views of `bytes`. Throws `ERR_MALFORMED`. */
export function unpack(bytes: Uint8Array): unknown {
  const input = openTerm(bytes)
  const value = readData(input)
  input.end()
  return value
}
