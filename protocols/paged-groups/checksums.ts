/** Encodes and decodes the checksums of a snapshot's pages. */

import { ByteReader, ByteWriter } from '../envelope/bytes/bytes.ts'

/** No command starts with this byte. */
const MARKER = 0

/** Takes signed CRC-32s by page, in ascending order of pages. */
export function encodeChecksums(checksums: ReadonlyMap<number, number>): Uint8Array {
  const out = new ByteWriter(8 * checksums.size + 16).number(MARKER)
  let last = 0
  for (const [page, checksum] of checksums) {
    out.number(page - last).number(checksum >>> 0)
    last = page
  }
  return out.view()
}

/** False for the first fragment of a command. */
export function isChecksums(fragment: Uint8Array | undefined): fragment is Uint8Array {
  return fragment?.[0] === MARKER
}

/** Returns undefined for the fragment of a command. Throws `ERR_MALFORMED`. */
export function decodeChecksums(fragment: Uint8Array | undefined): Map<number, number> | undefined {
  if (!isChecksums(fragment)) return undefined
  const input = new ByteReader(fragment.subarray(1))
  const checksums = new Map<number, number>()
  for (let page = 0; !input.done; ) checksums.set((page += input.number()), input.number(2 ** 32 - 1) | 0)
  return checksums
}
