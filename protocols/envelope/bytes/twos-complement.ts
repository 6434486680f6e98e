/** Converts between bigints and big-endian two's complement. Both ways use hexadecimal, which takes linear time. */

/** V8 limits a bigint to 2³⁰ bits, and its arithmetic needs some spare digits. */
const MAX_BYTES = 2 ** 27 - 64

/** Returns the shortest encoding whose length is a multiple of `unit` bytes. */
export function twosComplement(value: bigint, unit = 1): Uint8Array {
  const digits = (value < 0n ? ~value : value).toString(16)
  const bits = 4 * digits.length + 28 - Math.clz32(Number.parseInt(digits[0]!, 16))
  // Reserve one more bit for the sign.
  const length = unit * Math.ceil((bits + 1) / (8 * unit))
  const bytes = Buffer.from(digits.padStart(2 * length, '0'), 'hex')
  if (value < 0n) for (let i = 0; i < bytes.length; i++) bytes[i] = ~bytes[i]!
  return bytes
}

/** Returns undefined if `bytes` is empty or too long for a bigint. */
export function fromTwosComplement(bytes: Uint8Array): bigint | undefined {
  if (bytes.length === 0 || bytes.length > MAX_BYTES) return undefined
  return BigInt.asIntN(8 * bytes.length, BigInt(`0x${Buffer.prototype.hexSlice.call(bytes)}`))
}
