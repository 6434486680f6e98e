/** The extension types of MessagePack that this protocol allows, and the bodies of timestamps. */

export const Extension = { undefined: 0x00, bigint: 0x42, timestamp: 0xff } as const

/** The range of a `Date`, in ms on either side of 1970. */
const MAX_DATE_MS = 8.64e15
const WORD = 2 ** 32

/** Returns a body of 4 or 8 bytes for the years 1970 to 2106, and of 12 bytes otherwise. */
export function encodeTimestamp(ms: number): Uint8Array {
  const seconds = Math.floor(ms / 1_000)
  const nanoseconds = (ms - 1_000 * seconds) * 1e6
  const size = seconds < 0 || seconds >= WORD ? 12 : nanoseconds === 0 ? 4 : 8
  const body = Buffer.allocUnsafe(size)
  if (size === 12) body.writeInt32BE(Math.floor(seconds / WORD), 4)
  // The 8-byte form keeps two more bits of the seconds below the nanoseconds.
  if (size > 4) body.writeUInt32BE(size === 8 ? 4 * nanoseconds : nanoseconds)
  body.writeUInt32BE(seconds >>> 0, size - 4)
  return body
}

/** Truncates to 1 ms. Returns undefined if the body is invalid or outside the range of a `Date`. */
export function decodeTimestamp(source: Uint8Array, from: number, size: number): Date | undefined {
  if (size !== 4 && size !== 8 && size !== 12) return undefined
  const first = size === 4 ? 0 : wordAt(source, from)
  const nanoseconds = size === 8 ? first >>> 2 : first
  const high = size === 12 ? wordAt(source, from + 4) | 0 : first & 3
  const ms = (high * WORD + wordAt(source, from + size - 4)) * 1_000
  if (nanoseconds >= 1e9 || Math.abs(ms) > MAX_DATE_MS || (ms === MAX_DATE_MS && nanoseconds > 0)) return undefined
  return new Date(ms + Math.floor(nanoseconds / 1e6))
}

function wordAt(source: Uint8Array, at: number): number {
  return ((source[at]! << 24) | (source[at + 1]! << 16) | (source[at + 2]! << 8) | source[at + 3]!) >>> 0
}
