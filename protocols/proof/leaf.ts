/** Hashes messages into Merkle leaves for signing. */

import nodeCrypto, { createHash } from 'node:crypto'
import canonicalize from 'canonicalize'
import type { AttributeSet } from '../envelope/header/attributes.ts'
import type { Outgoing } from '../envelope/header/outgoing.ts'
import { isoTime } from '../envelope/message/iso-time.ts'
import { HASH_BYTES } from './constants.ts'

/** The canonical form of a message: RFC 8785 JSON for its attributes, and its encoded data. */
export interface Statement {
  /** The attribute set. */
  readonly shared: string
  /** The per-message attributes. */
  readonly own: string
  /** A `DataCode`, optionally combined with a `CompressionCode`. */
  readonly code: number
  readonly data: Uint8Array
}

type Stated = Pick<Outgoing, 'attributes' | 'id' | 'ms' | 'counter' | 'time' | 'extra' | 'code' | 'data'>

const PREFIX = 0
/** Up to this size, copying the data and hashing once is faster than incremental hashing. */
const MAX_COPIED_BYTES = 8_192
/** Size of the prefix, the attribute hash, the data code and the length of `own`. */
const HEAD_BYTES = 1 + HASH_BYTES + 1 + 4
/** Space reserved for `own`, which is usually two numbers. */
const OWN_BYTES = 96
/** The largest counter that the fast path formats. */
const MAX_FAST_COUNTER = 2 ** 32
/** `0` and `]`. */
const ZERO = 0x30
const CLOSE = 0x5d
const scratch = Buffer.allocUnsafe(HEAD_BYTES + OWN_BYTES + MAX_COPIED_BYTES)
/** The timestamp whose `[ms,` prefix is cached in `scratch`, and the prefix's end offset. */
let prefixed = Number.NaN
let prefix = 0

const known = new WeakMap<AttributeSet, string>()
let last: AttributeSet | undefined

/** Returns the leaf hash as latin1, which is cheaper to concatenate than bytes. */
export function leafText(message: Stated): string {
  const { attributes, id, time, extra, ms, counter, code, data } = message
  if (attributes !== last) {
    scratch.write(hashOfSet(attributes), 1, HASH_BYTES, 'latin1')
    last = attributes
  }
  const isUsual = id === undefined && time === undefined && extra === undefined && counter <= MAX_FAST_COUNTER
  if (!isUsual || data.length > MAX_COPIED_BYTES) return hashWith(ownOf(message), code, data)
  return hashScratch(writeNumbers(ms, counter), code, data)
}

export function leafOfMessage(message: Stated): Buffer {
  return Buffer.from(leafText(message), 'latin1')
}

/** Returns the leaf hash of a proof's statement. */
export function leafOf({ shared, own, code, data }: Statement): Buffer {
  scratch.write(nodeCrypto.hash('sha256', shared, 'binary'), 1, HASH_BYTES, 'latin1')
  last = undefined
  return Buffer.from(hashWith(own, code, data), 'latin1')
}

export function statementOf(message: Stated): Statement {
  return { shared: sharedOf(message.attributes), own: ownOf(message), code: message.code, data: message.data }
}

function hashWith(own: string, code: number, data: Uint8Array): string {
  if (own.length < OWN_BYTES / 3 && data.length <= MAX_COPIED_BYTES) {
    prefixed = Number.NaN
    return hashScratch(HEAD_BYTES + scratch.write(own, HEAD_BYTES), code, data)
  }
  writeHead(Buffer.byteLength(own), code)
  return createHash('sha256').update(scratch.subarray(0, HEAD_BYTES)).update(own).update(data).digest('binary')
}

/** Requires `scratch` to contain the attribute hash, and `own` up to `end`. */
function hashScratch(end: number, code: number, data: Uint8Array): string {
  writeHead(end - HEAD_BYTES, code)
  scratch.set(data, end)
  return nodeCrypto.hash('sha256', scratch.subarray(0, end + data.length), 'binary')
}

function writeHead(length: number, code: number): void {
  scratch[0] = PREFIX
  scratch[1 + HASH_BYTES] = code
  scratch.writeUInt32BE(length, HEAD_BYTES - 4)
}

/** Writes `[ms,counter]`, reusing the cached prefix, and returns the end offset. */
function writeNumbers(ms: number, counter: number): number {
  if (ms !== prefixed) {
    prefix = HEAD_BYTES + scratch.write(`[${ms},`, HEAD_BYTES)
    prefixed = ms
  }
  let end = prefix + 1
  for (let rest = counter; rest >= 10; rest = Math.floor(rest / 10)) end++
  for (let at = end - 1, rest = counter; at >= prefix; at--, rest = Math.floor(rest / 10))
    scratch[at] = ZERO + (rest % 10)
  scratch[end] = CLOSE
  return end + 1
}

function hashOfSet(set: AttributeSet): string {
  let digest = known.get(set)
  if (digest === undefined) known.set(set, (digest = nodeCrypto.hash('sha256', sharedOf(set), 'binary')))
  return digest
}

/** Excludes `security`, which describes the protection itself. */
function sharedOf({ security: _, ...covered }: AttributeSet): string {
  return canonicalize(covered) ?? ''
}

/** Excludes fields that relays may change: the trace, `hops`, `settled` and `replayed`. */
function ownOf({ id, ms, counter, time, extra }: Stated): string {
  if (id === undefined && time === undefined && extra === undefined) return `[${ms},${counter}]`
  const { correlation, key, deadline, sequence, series, extensions } = extra ?? {}
  const given = time ?? extra?.time
  const rest = {
    time: id === undefined && given === isoTime(ms) ? undefined : given,
    correlation,
    key,
    deadline,
    sequence,
    series,
    extensions
  }
  const bare = Object.values(rest).every((value) => value === undefined)
  if (id === undefined && bare) return `[${ms},${counter}]`
  return canonicalize(id === undefined ? { ms, counter, ...rest } : { id, ...rest })!
}
