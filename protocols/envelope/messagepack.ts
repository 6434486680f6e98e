import { Packr, RESET_BUFFER_MODE, REUSE_BUFFER_MODE, Unpackr } from 'msgpackr'
import { MeshError } from '../errors.ts'
import { Kind, survey } from './kinds.ts'
import { readPlain } from './messagepack-plain-reader.ts'
import { NOT_PLAIN, writePlain } from './messagepack-plain-writer.ts'
import { scan, withWholeMilliseconds } from './messagepack-scan.ts'
import { plainForm } from './plain-form.ts'
import { lift, lower } from './tags.ts'

/**
 * MessagePack encoding through msgpackr, guarded by `survey` on the way in and `scan` on the way out. Values that
 * msgpackr would alter (-0, a Map, a `__proto__` key) use tagged forms.
 */

const packr = new Packr({ useRecords: false, variableMapSize: true, useBigIntExtension: true, useToJSON: false })
const unpackr = new Unpackr({ useRecords: false, mapsAsObjects: true, int64AsType: 'bigint' })

const REFUSED = Kind.refused | Kind.loneSurrogate
const TAGGED = Kind.map | Kind.set | Kind.minusZero | Kind.tagLike | Kind.protoKey | Kind.typedArray

/** Converts a value to a form that msgpackr preserves. Throws `ERR_UNREPRESENTABLE`. */
function prepare(value: unknown, root: string | undefined, useToJson = true): unknown {
  const kinds = survey(value)
  if (kinds & REFUSED) return prepare(plainForm(value, REFUSED, 'MessagePack', root, useToJson), root, useToJson)
  return kinds & TAGGED ? lift(value, TAGGED) : value
}

/** Encodes a value into bytes that the caller owns. Throws `ERR_UNREPRESENTABLE` with a path that starts at `root`. */
export function pack(value: unknown, root?: string, useToJson = true): Uint8Array {
  const shared = slab
  const from = used
  const end = writePlain(value, shared, from, shared.length)
  if (end !== NOT_PLAIN) {
    // A re-entrant call from a getter may have replaced the slab.
    if (shared === slab) used = end
    return new Uint8Array(shared.buffer, from, end - from)
  }
  // The fast path may have failed for lack of space. Make space for the next call.
  if (slab.length - used < SLAB_BYTES / 2) newSlab()
  const bytes = packr.pack(prepare(value, root, useToJson))
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length)
}

/** Size of the slab that small values share, copied from Node's buffer pool. */
const SLAB_BYTES = 8_192

let slab = new Uint8Array(SLAB_BYTES)
let used = 0

function newSlab(): void {
  slab = new Uint8Array(SLAB_BYTES)
  used = 0
}

/**
 * Encodes into `target` at offset `at`. Returns the end offset, or -1 if the value does not fit. msgpackr never writes
 * to `target` directly, because it aligns its output, needs 2 KiB of slack and retains the buffer.
 */
export function packInto(value: unknown, target: Uint8Array, at: number): number {
  const plain = writePlain(value, target, at, target.length)
  if (plain !== NOT_PLAIN) return plain
  const scratch = packr.pack(prepare(value, undefined), REUSE_BUFFER_MODE | RESET_BUFFER_MODE) as unknown as Scratch
  const { start, end } = scratch
  const after = at + end - start
  if (after > target.length) return -1
  if (end - start > SMALL) target.set(scratch.subarray(start, end), at)
  else for (let from = start, to = at; from < end; ) target[to++] = scratch[from++]!
  return after
}

interface Scratch extends Uint8Array {
  start: number
  end: number
}

/** Below this many bytes a loop copies faster than `set`. Measured. */
const SMALL = 96

/** Decodes exactly one value. Byte arrays in the result are views of `bytes`. Throws `ERR_MALFORMED`. */
export function unpack(bytes: Uint8Array): unknown {
  return readPlain(bytes, unpackAny)
}

function unpackAny(bytes: Uint8Array): unknown {
  const tagged = scan(bytes, 0, bytes.length)
  let value: unknown
  try {
    // msgpackr adds a property to its input, so give it a separate view.
    value = unpackr.unpack(withWholeMilliseconds(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length)))
  } catch (cause) {
    throw new MeshError('ERR_MALFORMED', 'the MessagePack could not be read', { cause })
  }
  return tagged ? lower(value) : value
}
