import { Packr } from 'msgpackr'
import { checkControl } from '../envelope/decoded-size/check.ts'
import { MeshError } from '../errors.ts'
import { checkBounds } from './bounds.ts'

/** Standard MessagePack for membership frames. msgpackr's own extensions are disabled for interoperability. */
const packr = new Packr({
  useRecords: false,
  encodeUndefinedAsNil: true,
  copyBuffers: true,
  int64AsType: 'auto'
} as object)

/** Returns a copy, because msgpackr's output is a view of a shared pool. */
export function pack(value: unknown): Uint8Array {
  return new Uint8Array(packr.pack(value))
}

/** Throws `ERR_MALFORMED`. */
export function unpack(bytes: Uint8Array): unknown {
  checkBounds(bytes)
  checkControl(bytes, 'messagepack')
  try {
    // msgpackr adds a property to its input, so pass it a new view.
    return packr.unpack(bytes.subarray())
  } catch (cause) {
    throw new MeshError('ERR_MALFORMED', 'overlay frame: not MessagePack', { cause })
  }
}

export const OVERLAY_FORMAT = { pack, unpack }
