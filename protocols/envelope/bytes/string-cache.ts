/** Direct-mapped cache of decoded strings. Keys and names repeat, so most need no allocation. */
const texts: string[] = new Array(1_024).fill('')

/** Decodes the short string in `source[from, end)` through the cache. Returns undefined if it is not ASCII. */
export function cachedString(source: Uint8Array, from: number, end: number): string | undefined {
  const length = end - from
  let hash = length
  let all = 0
  for (let i = from; i < end; i++) {
    const byte = source[i]!
    all |= byte
    hash = (Math.imul(hash, 31) + byte) | 0
  }
  if (all >= 0x80) return undefined
  hash = (hash ^ (hash >>> 10)) & 1_023
  const known = texts[hash]!
  if (known.length === length && isText(known, source, from)) return known
  const text = Buffer.prototype.latin1Slice.call(source, from, end)
  texts[hash] = text
  return text
}

function isText(text: string, source: Uint8Array, from: number): boolean {
  for (let i = 0; i < text.length; i++) if (text.charCodeAt(i) !== source[from + i]) return false
  return true
}
