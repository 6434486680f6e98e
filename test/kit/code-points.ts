import fc from 'fast-check'

const FIRST_SURROGATE = 0xd800
const SURROGATES = 0x800

/**
 * Any code point but a surrogate, as the `unit` of `fc.string()`. The unit `'binary'` gives the same strings, but builds
 * a table of all code points, which takes a second and stays in the worker's heap.
 */
export const codePoint = fc.nat(0x10ffff - SURROGATES).map(
  (index) => String.fromCodePoint(index < FIRST_SURROGATE ? index : index + SURROGATES),
  // With this inverse, fast-check also mixes in strings such as `__proto__`.
  (text) => {
    if (typeof text !== 'string' || [...text].length !== 1 || !text.isWellFormed()) throw new Error('Not a code point.')
    const point = text.codePointAt(0)!
    return point < FIRST_SURROGATE ? point : point - SURROGATES
  }
)
