import { Cost, type Meter } from './meter.ts'

const QUOTE = 0x22
const BACKSLASH = 0x5c
const COLON = 0x3a
const COMMA = 0x2c
const SPACE = 0x20
/** Longer integers may not fit in a slot. */
const SMALL_DIGITS = 9
/** A key with an escape is parsed separately. See json/escaped-names.ts. */
const ESCAPED_KEY = 2 * Cost.shape
/** Longer keys are not integers, even if every digit is escaped. */
const MAX_ESCAPED_INDEX = 24

/** Measures JSON text token by token. It does not check the grammar. */
export function measureJson(bytes: Uint8Array, meter: Meter): void {
  for (let at = 0; at < bytes.length; ) {
    const byte = bytes[at]!
    if (byte === QUOTE) at = measureString(bytes, at + 1, meter)
    else if (!isDelimiter(byte)) at = measureScalar(bytes, at, meter)
    else {
      if (byte === 0x7b) meter.open(Cost.object)
      else if (byte === 0x5b) meter.open(Cost.list)
      else if (byte === 0x7d || byte === 0x5d) meter.close()
      at++
    }
  }
}

/** White space, a separator, a bracket or a brace. */
function isDelimiter(byte: number): boolean {
  return byte <= SPACE || byte === COMMA || byte === COLON || (byte | 0x20) === 0x7b || (byte | 0x20) === 0x7d
}

function measureScalar(bytes: Uint8Array, from: number, meter: Meter): number {
  let at = from
  let isFraction = false
  for (; at < bytes.length && !isDelimiter(bytes[at]!); at++) isFraction ||= bytes[at] === 0x2e
  meter.add(isFraction || at - from > SMALL_DIGITS ? Cost.number : Cost.slot)
  return at
}

function measureString(bytes: Uint8Array, from: number, meter: Meter): number {
  let to = from
  let isEscaped = false
  for (; to < bytes.length && bytes[to] !== QUOTE; to++) {
    if (bytes[to] !== BACKSLASH) continue
    isEscaped = true
    to++
  }
  let next = to + 1
  while (next < bytes.length && bytes[next]! <= SPACE) next++
  if (bytes[next] !== COLON) meter.text(to - from)
  else if (isEscaped) measureEscapedKey(bytes.subarray(from, to), meter)
  else meter.key(bytes, from, to)
  return next
}

function measureEscapedKey(text: Uint8Array, meter: Meter): void {
  meter.add(ESCAPED_KEY)
  const key =
    text.length > MAX_ESCAPED_INDEX ? text : Buffer.from(String.fromCharCode(...text).replace(/\\u003(\d)/g, '$1'))
  meter.key(key, 0, key.length)
}
