/** Encodes the binary message headers sent on a link. */

import { BlockEncoder } from '../../causality/block-encoder.ts'
import { MeshError } from '../../errors.ts'
import { MAX_VARINT, writeSigned, writeText, writeVarint } from '../bytes/varint.ts'
import { isoTime, msOf } from '../message/iso-time.ts'
import { packTraceparent } from '../message/trace.ts'
import { pack } from '../messagepack/messagepack.ts'
import { type AttributeSet, encodeAttributes, MAX_INTERNED_BYTES, MAX_SLOTS } from './attributes.ts'
import * as layout from './header-layout.ts'
import type { Extra, Outgoing } from './outgoing.ts'

/** V8 treats local bindings as constants, whereas it reloads an imported binding at each use. */
const { Flag, FORMAT_SHIFT, LAST_FLAGGED, MAX_EXTRA_BYTES, MAX_ID_BYTES, TRACE_BYTES } = layout

const FIXED_BYTES = 1 + MAX_VARINT * 8 + TRACE_BYTES
const INITIAL_SLOTS = 32

/** Cache of encoded attribute sets, shared by all streams. */
const definitions = new WeakMap<AttributeSet, Uint8Array>()

/** Returns the encoded set. Throws `ERR_MESSAGE_TOO_LARGE`, or `ERR_UNREPRESENTABLE` for ill-formed Unicode. */
export function definitionOf(attributes: AttributeSet): Uint8Array {
  let definition = definitions.get(attributes)
  if (definition === undefined) {
    // Copied, because the encoder returns a view into a shared buffer, which the cache would keep alive.
    definition = new Uint8Array(encodeAttributes(attributes))
    definitions.set(attributes, definition)
  }
  return definition
}

/**
 * How the receiver reads the headers:
 * - `'stream'`: all of them, in order
 * - `'standalone'`: each independently
 * - `'datagrams'`: each independently, but it remembers the sets passed to `confirm`
 */
export type Reading = 'stream' | 'standalone' | 'datagrams'

/** Stateful encoder of binary message headers for one direction of a stream. */
export class HeaderEncoder {
  readonly #slots = new Map<AttributeSet, number>()
  readonly #owners: AttributeSet[] = []
  /** Streams only: how many slots are in rotation, and the sets that have lost theirs. */
  #capacity = INITIAL_SLOTS
  #evicted: WeakSet<AttributeSet> | undefined
  #next = 0
  #ms = 0
  #counter = 0
  #definition: Uint8Array | undefined
  #extra: Uint8Array | undefined
  /** Holds the trace of the measured message if `#hasTrace` is set. */
  readonly #trace = new Uint8Array(TRACE_BYTES)
  #hasTrace = false
  #stamps: BlockEncoder | undefined
  readonly #reading: Reading
  /** Datagrams only: slots whose definitions have been sent but not confirmed. */
  readonly #told = new Map<AttributeSet, number>()

  constructor(reading: Reading = 'stream') {
    this.#reading = reading
  }

  /** Whether the last message included the definition of its attribute set. */
  get defined(): boolean {
    return this.#definition !== undefined
  }

  /** Datagrams only: whether the set can have a slot, so that later messages can omit its definition. */
  hasSlotFor(attributes: AttributeSet): boolean {
    if (definitionOf(attributes).length > MAX_INTERNED_BYTES) return false
    return this.#next < MAX_SLOTS || this.#told.has(attributes)
  }

  /** Records that the receiver has the set's definition. Later messages send only the slot number. */
  confirm(attributes: AttributeSet): void {
    const slot = this.#told.get(attributes)
    if (slot === undefined) return
    this.#told.delete(attributes)
    this.#slots.set(attributes, slot)
  }

  /** Returns an upper bound on the encoded size. Must be called before each `write`. */
  measure(message: Outgoing): number {
    let size = FIXED_BYTES + message.data.length
    const { extra, trace, time } = message
    if (this.#reading !== 'stream') {
      this.#ms = this.#counter = 0
      this.#stamps = undefined
    }
    if (this.#slots.has(message.attributes)) {
      this.#definition = undefined
    } else {
      this.#definition = definitionOf(message.attributes)
      size += this.#definition.length
    }
    if (message.id !== undefined) {
      const length = Buffer.byteLength(message.id)
      if (length > MAX_ID_BYTES)
        throw new MeshError('ERR_INVALID_MESSAGE', `id takes ${length} bytes; the limit is ${MAX_ID_BYTES}`)
      size += length
    }
    this.#hasTrace = trace !== undefined && packTraceparent(trace.traceparent, this.#trace)
    let all = extra
    if (time !== undefined && canonicalMs(time) === undefined) all = { ...all, time }
    if (trace?.tracestate !== undefined) all = { ...all, tracestate: trace.tracestate }
    if (trace !== undefined && !this.#hasTrace) all = { ...all, traceparent: trace.traceparent }
    this.#extra = all && packExtra(all)
    if (this.#extra !== undefined) size += this.#extra.length
    if (message.stamp !== undefined) size += (this.#stamps ??= new BlockEncoder()).measure(message.stamp)
    return size
  }

  /** Writes the header and data at `start`. Returns the end offset. */
  write(out: Buffer, start: number, message: Outgoing): number {
    const { attributes, data, code } = message
    let flags = code > LAST_FLAGGED ? 0 : code << FORMAT_SHIFT
    let at = start + 1

    const definition = this.#definition
    if (definition === undefined) {
      at = writeVarint(out, at, this.#slots.get(attributes)!)
    } else {
      flags |= Flag.define
      at = writeVarint(out, at, this.#allocate(attributes, definition.length))
      at = writeVarint(out, at, definition.length)
      out.set(definition, at)
      at += definition.length
    }

    if (message.id === undefined) {
      at = writeSigned(out, at, message.ms - this.#ms)
      at = writeSigned(out, at, message.counter - this.#counter)
      this.#ms = message.ms
      this.#counter = message.counter
    } else {
      flags |= Flag.literalId
      at = writeText(out, at, message.id)
    }

    if (message.time !== undefined) {
      const ms = canonicalMs(message.time)
      if (ms !== undefined) {
        flags |= Flag.time
        at = writeSigned(out, at, ms - this.#ms)
        if (message.id !== undefined) this.#ms = ms
      }
    }

    if (this.#hasTrace) {
      flags |= Flag.trace
      out.set(this.#trace, at)
      at += TRACE_BYTES
    }

    const extra = this.#extra
    if (extra !== undefined) {
      flags |= Flag.extra
      at = writeVarint(out, at, extra.length)
      out.set(extra, at)
      at += extra.length
    }

    if (message.stamp !== undefined) {
      flags |= Flag.stamp
      at = this.#stamps!.write(out, at, message.stamp)
    }

    out[start] = flags
    if (code > LAST_FLAGGED) out[at++] = code
    out.set(data, at)
    return at + data.length
  }

  /** Assigns a slot. `MAX_SLOTS` means that the set applies to this message only. */
  #allocate(attributes: AttributeSet, bytes: number): number {
    if (bytes > MAX_INTERNED_BYTES) return MAX_SLOTS
    if (this.#reading === 'standalone') return 0
    if (this.#reading === 'datagrams') return this.#tell(attributes)
    // Both ends keep every set that has a slot. The table grows only when an evicted set is needed again, so the sets
    // of short-lived agents do not fill it.
    const grows = this.#capacity < MAX_SLOTS && this.#evicted?.delete(attributes)
    const slot = grows ? this.#capacity++ : this.#recycleSlot()
    this.#owners[slot] = attributes
    this.#slots.set(attributes, slot)
    return slot
  }

  /** Frees the next slot in round-robin order. */
  #recycleSlot(): number {
    const slot = this.#next
    this.#next = (slot + 1) % this.#capacity
    const former = this.#owners[slot]
    if (former === undefined) return slot
    this.#slots.delete(former)
    if (this.#capacity < MAX_SLOTS) (this.#evicted ??= new WeakSet()).add(former)
    return slot
  }

  /** Datagram slots are never reused, because a datagram that refers to one can arrive arbitrarily late. */
  #tell(attributes: AttributeSet): number {
    let slot = this.#told.get(attributes)
    if (slot === undefined) {
      if (this.#next === MAX_SLOTS) return MAX_SLOTS
      slot = this.#next++
      this.#told.set(attributes, slot)
    }
    return slot
  }
}

/** Leaves out undefined members. Returns undefined if none remain. */
function packExtra(extra: Extra): Uint8Array | undefined {
  const defined: Extra = {}
  let isEmpty = true
  for (const name in extra) {
    if (extra[name] === undefined) continue
    defined[name] = extra[name]
    isEmpty = false
  }
  if (isEmpty) return undefined
  const bytes = pack(defined)
  if (bytes.length <= MAX_EXTRA_BYTES) return bytes
  throw new MeshError(
    'ERR_MESSAGE_TOO_LARGE',
    `the header takes ${bytes.length} bytes; the limit is ${MAX_EXTRA_BYTES}`
  )
}

/** Returns the time in ms if it is exactly in `Date.toISOString` form. Only such times can be sent as numbers. */
function canonicalMs(time: string): number | undefined {
  if (time.length !== 24) return undefined
  const ms = msOf(time)
  return ms >= 0 && isoTime(ms) === time ? ms : undefined
}
