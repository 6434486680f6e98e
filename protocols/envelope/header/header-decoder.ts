/** Decodes the binary message headers received on a link. */

import { BlockDecoder } from '../../causality/block-decoder.ts'
import { MeshError } from '../../errors.ts'
import { decodeUtf8 } from '../bytes/utf8.ts'
import { Cursor } from '../bytes/varint.ts'
import { MAX_COMPRESSIBLE } from '../constants.ts'
import { isGeneratedId } from '../message/id.ts'
import { isForged } from '../message/source.ts'
import { receivedTrace } from '../message/trace.ts'
import { AttributeCache } from './attribute-cache.ts'
import {
  type AttributeSet,
  checkReceived,
  decodeAttributes,
  MAX_INTERNED_BYTES,
  MAX_SET_BYTES,
  MAX_SLOTS,
  unpackMap
} from './attributes.ts'
import { inflatedLength } from './compression.ts'
import type { Head } from './head.ts'
import type { Reading } from './header-encoder.ts'
import * as layout from './header-layout.ts'
import type { Extra } from './outgoing.ts'
import { isCode, isCompressed } from './read-data.ts'
import { WireMessage } from './wire-message.ts'

/** V8 treats local bindings as constants, whereas it reloads an imported binding at each use. */
const { Flag, FORMAT_MASK, FORMAT_SHIFT, LAST_FLAGGED, MAX_EXTRA_BYTES, MAX_ID_BYTES, TRACE_BYTES } = layout

/** The start of the year 10000, which RFC 3339 cannot express, in ms since the epoch. */
const END_OF_TIME = 253_402_300_800_000

/** Stateful decoder of binary message headers for one direction of a stream. Invalid input throws `ERR_MALFORMED`. */
export class HeaderDecoder {
  readonly #slots: (AttributeSet | undefined)[] = []
  readonly #cursor = new Cursor()
  /** Standalone headers only. They define their set every time and leave no slots behind. */
  readonly #cache: AttributeCache | undefined
  /** Whether ids and stamps are absolute rather than relative to the previous header. */
  readonly #independent: boolean
  readonly #peer: string | undefined
  readonly #mostInflated: number
  #stamps: BlockDecoder | undefined
  #ms = 0
  #counter = 0
  /** Whether the last message had a causal stamp, which is then available as `stamp`. */
  stamped = false

  /**
   * @param mostInflated maximum decompressed size of the data, in bytes
   * @param peer the expected sender; a source that names another host throws `ERR_UNTRUSTED`
   */
  constructor(reading: Reading = 'stream', mostInflated: number = MAX_COMPRESSIBLE, peer?: string) {
    this.#peer = peer
    this.#mostInflated = Math.min(mostInflated, MAX_COMPRESSIBLE)
    this.#independent = reading !== 'stream'
    this.#cache = reading === 'standalone' ? new AttributeCache() : undefined
  }

  /** The causal stamp of the last message. Valid only if `stamped` is true. */
  get stamp(): BlockDecoder {
    return this.#stamps!
  }

  /** Decodes the header at `from`. The message retains `body` and reads it lazily; see `WireMessage.detach`. */
  read(body: Uint8Array, from = 0): WireMessage {
    const cursor = this.#cursor.open(body)
    cursor.position = from
    if (this.#independent) {
      this.#ms = this.#counter = 0
      this.#stamps = undefined
    }
    const flags = cursor.byte()
    const slot = cursor.varint()
    let attributes = this.#slots[slot]
    if ((flags & Flag.define) !== 0) attributes = this.#define(slot)
    if (attributes === undefined) throw new MeshError('ERR_MALFORMED', `slot ${slot} holds no attribute set`)
    return this.#readRest(body, flags, attributes)
  }

  /** Standalone headers only: like `read` for a message that is split after its head. */
  readSplit(head: Head, rest: Uint8Array): WireMessage {
    if (head.attributes === undefined) {
      // The set follows the flags and slot 0.
      this.#cursor.open(head.bytes).position = 2
      head.attributes = this.#define(0)
    }
    this.#cursor.open(rest)
    this.#ms = this.#counter = 0
    this.#stamps = undefined
    return this.#readRest(rest, head.flags, head.attributes)
  }

  #readRest(body: Uint8Array, flags: number, attributes: AttributeSet): WireMessage {
    const cursor = this.#cursor
    let id: string | undefined
    if ((flags & Flag.literalId) === 0) {
      if (attributes.lineage === undefined) throw new MeshError('ERR_MALFORMED', 'a compact id has no lineage')
      this.#ms = bounded(this.#ms + cursor.signed(), END_OF_TIME)
      this.#counter = bounded(this.#counter + cursor.signed(), 2 ** 32)
    } else {
      const length = cursor.varint()
      if (length === 0 || length > MAX_ID_BYTES)
        throw new MeshError('ERR_MALFORMED', `invalid message id length: ${length} bytes`)
      const from = cursor.skip(length)
      id = decodeUtf8(body, from, from + length)
      if (id === undefined) throw new MeshError('ERR_MALFORMED', 'the message id is not valid UTF-8')
    }
    let time = this.#ms
    if ((flags & Flag.time) !== 0) {
      time = bounded(time + cursor.signed(), END_OF_TIME)
      if (id !== undefined) this.#ms = time
    }
    let traceAt = -1
    if ((flags & Flag.trace) !== 0) {
      traceAt = cursor.position
      cursor.take(TRACE_BYTES)
    }
    let extra: Extra | undefined
    if ((flags & Flag.extra) !== 0) {
      const length = cursor.varint()
      if (length > MAX_EXTRA_BYTES)
        throw new MeshError('ERR_MALFORMED', `the header block is too large (${length} bytes)`)
      extra = checkExtra(unpackMap(cursor.take(length)))
    }
    this.stamped = (flags & Flag.stamp) !== 0
    if (this.stamped) (this.#stamps ??= new BlockDecoder()).read(cursor)
    let code = (flags >> FORMAT_SHIFT) & FORMAT_MASK
    if (code === 0 && cursor.position < body.length) {
      code = cursor.byte()
      if (code <= LAST_FLAGGED || !isCode(code))
        throw new MeshError('ERR_MALFORMED', `unknown data format code ${code}`)
      if (isCompressed(code)) inflatedLength(body.subarray(cursor.position), this.#mostInflated)
    }
    const dataAt = cursor.position
    cursor.close()
    return new WireMessage(attributes, id, this.#ms, this.#counter, time, extra, body, traceAt, dataAt, code)
  }

  #define(slot: number): AttributeSet {
    const length = this.#cursor.varint()
    if (slot > MAX_SLOTS || length > MAX_SET_BYTES)
      throw new MeshError('ERR_MALFORMED', 'an attribute set is out of bounds')
    const definition = this.#cursor.take(length)
    const attributes = this.#cache?.decode(definition) ?? decodeAttributes(definition)
    if (this.#peer !== undefined && isForged(attributes.source, this.#peer))
      throw new MeshError(
        'ERR_UNTRUSTED',
        `peer ${this.#peer} sent a message with the source ${attributes.source}, which belongs to another host`
      )
    if (slot < MAX_SLOTS) {
      if (length > MAX_INTERNED_BYTES) throw new MeshError('ERR_MALFORMED', 'an interned attribute set is too large')
      if (this.#cache === undefined) this.#slots[slot] = attributes
    }
    return attributes
  }
}

function bounded(value: number, limit: number): number {
  if (value < 0 || value >= limit) throw new MeshError('ERR_MALFORMED', 'an id or a time is out of range')
  return value
}

/** Drops invalid trace fields and rejects any other invalid field. */
function checkExtra(extra: Extra): Extra {
  const { time, causality, security, correlation, key, hops, deadline, traceparent, tracestate, extensions } = extra
  const routing = { correlation, key, hops }
  checkReceived({
    time,
    causality,
    security,
    routing,
    qos: deadline === undefined ? undefined : { deadline },
    extensions
  })
  if (extra.sequence !== undefined) checkPlace(extra)
  if (extra.serial !== undefined && !isGeneratedId(extra.serial)) throw new MeshError('ERR_MALFORMED', 'invalid serial')
  checkJob(extra)
  if (traceparent !== undefined && receivedTrace(traceparent) === undefined) delete extra.traceparent
  if (tracestate !== undefined && receivedTrace(SOME_TRACE, tracestate)?.tracestate === undefined) {
    delete extra.tracestate
  }
  return extra
}

/** Validates the total-order fields. */
function checkPlace({ sequence, settled = 0, series }: Extra): void {
  const placed = isWhole(sequence, 1) && isWhole(settled, 0) && settled < sequence
  if (!placed || (series !== undefined && series !== 'all'))
    throw new MeshError('ERR_MALFORMED', 'invalid total-order sequence fields')
}

/** Validates the fields that the leader of replicated jobs sets. */
function checkJob({ wakes, undo = 0, redoneAt = 0, retryAt = 0, tenant = '' }: Extra): void {
  const hasValidWakes = wakes === undefined || (Array.isArray(wakes) && isWhole(wakes[0], 0) && isWhole(wakes[1], 0))
  if (
    !hasValidWakes ||
    !isWhole(undo, 0) ||
    !isWhole(redoneAt, 0) ||
    !isWhole(retryAt, 0) ||
    typeof tenant !== 'string'
  )
    throw new MeshError('ERR_MALFORMED', 'invalid wakes, undo, redoneAt, retryAt or tenant of a replicated job')
}

function isWhole(value: unknown, least: number): value is number {
  return Number.isSafeInteger(value) && (value as number) >= least
}

const SOME_TRACE = '00-00000000000000000000000000000001-0000000000000001-00'
