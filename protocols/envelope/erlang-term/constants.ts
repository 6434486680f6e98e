/** Tags and limits of Erlang's external term format. */

/** The version byte that precedes a standalone Erlang term. */
export const VERSION = 131

/** Tags of the external term format, named as in OTP's `erl_ext_dist`. */
export const Tag = {
  newFloat: 70,
  bitBinary: 77,
  compressed: 80,
  atomCacheRef: 82,
  newPid: 88,
  newPort: 89,
  newerReference: 90,
  smallInteger: 97,
  integer: 98,
  float: 99,
  atom: 100,
  port: 102,
  pid: 103,
  smallTuple: 104,
  largeTuple: 105,
  nil: 106,
  string: 107,
  list: 108,
  binary: 109,
  smallBig: 110,
  largeBig: 111,
  newFun: 112,
  export: 113,
  newReference: 114,
  smallAtom: 115,
  map: 116,
  atomUtf8: 118,
  smallAtomUtf8: 119,
  v4Port: 120
} as const

/** OTP's limit on the characters in an atom. */
export const MAX_ATOM = 255
/** Longest list of bytes that is encoded as a string, which has a 16-bit length. */
export const MAX_STRING = 0xffff
/** OTP's limit on the words in a reference. */
export const MAX_WORDS = 5
/**
 * Default limit on the decompressed size of a term, equal to the default `limits.messageBytes`. The size is declared up
 * front, so a decompression bomb is rejected before it is expanded.
 */
export const MAX_UNFOLDED = 16 * 2 ** 20
