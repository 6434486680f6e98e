/**
 * Parses JSON integers beyond `Number.MAX_SAFE_INTEGER` as bigints. They are replaced with placeholders during parsing,
 * because a reviver with source access takes ten times the memory and time for every value of the text.
 */

import { MeshError } from '../../errors.ts'
import { endOfString, unusedMark } from './escaped-names.ts'

/**
 * Selects the integers that are parsed as bigints. `'if-changed'` keeps a number that prints with the same digits, so
 * every number that a node wrote is read as a number again.
 */
export type Bigints = 'always' | 'if-changed'

/** The first test is several times faster than the second, which rules out fractions and most strings. */
const LONG_DIGITS = /\d\d\d\d\d\d\d\d\d\d\d\d\d\d\d\d/
const LONG_INTEGER = /(?:^|[\s:,[])-?\d{16}/
/** Parsing decimal digits takes superlinear time. */
const MAX_DIGITS = 4_096

/** Whether valid JSON has an integer to parse as a bigint. Throws `ERR_MALFORMED` if the first one is too long. */
export function hasBigints(text: string, bigints: Bigints): boolean {
  return LONG_DIGITS.test(text) && LONG_INTEGER.test(text) && !bigintsIn(text, bigints).next().done
}

/** Parses valid JSON. Throws `ERR_MALFORMED` if an integer is too long. */
export function parseBigints(text: string, bigints: Bigints): unknown {
  const mark = unusedMark(text)
  const pieces: string[] = []
  let at = 0
  for (const { from, to, digits } of bigintsIn(text, bigints)) {
    pieces.push(text.slice(at, from), `"${mark}${digits}"`)
    at = to
  }
  return restored(JSON.parse(pieces.join('') + text.slice(at)), mark)
}

function* bigintsIn(text: string, bigints: Bigints): Generator<{ from: number; to: number; digits: string }> {
  const tokens = /"|(?<![\d.eE+-])(-?\d{16,})(?:\.0+)?(?![\d.eE])/g
  for (let token = tokens.exec(text); token !== null; token = tokens.exec(text)) {
    const digits = token[1]
    if (digits === undefined) tokens.lastIndex = endOfString(text, token.index).to
    else if (isBigint(digits, bigints)) yield { from: token.index, to: tokens.lastIndex, digits }
  }
}

function isBigint(digits: string, bigints: Bigints): boolean {
  if (digits.length > MAX_DIGITS) {
    throw new MeshError('ERR_MALFORMED', `the JSON has an integer of more than ${MAX_DIGITS} digits`)
  }
  const value = Number(digits)
  return !Number.isSafeInteger(value) && (bigints === 'always' || String(value) !== digits)
}

/** Replaces the placeholders in place. It is iterative because JSON can nest deeper than the call stack. */
function restored(value: unknown, mark: string): unknown {
  const root = [value]
  const open: object[] = [root]
  for (let next = open.pop(); next !== undefined; next = open.pop()) {
    const owner = next as Record<string | number, unknown>
    for (const key of Array.isArray(owner) ? owner.keys() : Object.keys(owner)) {
      const part = owner[key]
      // Safe for `__proto__` too, because JSON.parse creates it as an own property.
      if (typeof part === 'string' && part.startsWith(mark)) owner[key] = BigInt(part.slice(mark.length))
      else if (typeof part === 'object' && part !== null) open.push(part)
    }
  }
  return root[0]
}
