/** The lazily decoded form of a received message. */

import { MeshError } from '../../errors.ts'
import { Protection } from '../../secure-channel/constants.ts'
import { MAX_POOLED_BYTES } from '../bytes/copy.ts'
import { decodeData } from '../data.ts'
import type { DecodeLimit } from '../decoded-size/check.ts'
import { formatId, formatTrace } from '../message/id.ts'
import { isoTime } from '../message/iso-time.ts'
import type {
  Causality,
  DeliveryGuarantee,
  Message,
  QosRequirements,
  RoutingMetadata,
  SecurityContext,
  TraceContext
} from '../message/message.ts'
import { nextSpan, rootTrace, traceOf } from '../message/message-trace.ts'
import { isSampled, TraceFlag } from '../message/trace.ts'
import { attributesOf } from '../message/validate.ts'
import { PLAIN_FORM } from '../values/plain-form.ts'
import type { AttributeSet } from './attributes.ts'
import { inflatedLength } from './compression.ts'
import { DataCode, type Extra, type Outgoing } from './outgoing.ts'
import { checkPayload, formatOf, isCompressed, needsCheck, readData, readDataCopy } from './read-data.ts'

/** The fields of a request that its reply refers to. */
export interface Answered {
  readonly id: string
  readonly trace?: TraceContext | undefined
}

/** The result of verifying a message locally. `protection` holds bit flags, and `of` computes the details on demand. */
export interface Proven {
  readonly protection: number
  of(message: WireMessage): SecurityContext
  /** Whether the signature is valid proof for third parties, as `signed` also reports. Absent if already verified. */
  proves?(message: WireMessage): boolean
}

/**
 * Data that grows by more than this factor when it is decompressed or decoded stays encoded while queued, so that byte
 * credit still bounds memory. The value is an estimate.
 */
const HELD_RATIO = 8
const UNREAD = Symbol('unread')
const TRACE_BYTES = 25
/** A Yamux header and a frame's length and kind. No other message fits before a body that starts within them. */
const MAX_FRAMING_BYTES = 17
/** An all-zero trace id or span id is invalid in W3C Trace Context. */
const NO_TRACE = /^0{32}|^.{32}0{16}/
const EMPTY = new Uint8Array(0)
const NOTHING: Extra = Object.freeze({})

/** A received message that decodes its attributes and data lazily. */
export class WireMessage implements Message {
  /** The attribute set, shared with other messages. */
  attributes: AttributeSet
  readonly #ms: number
  readonly #counter: number
  readonly #time: number
  /** The rare attributes; undefined for most messages. */
  readonly extra: Extra | undefined
  readonly #dataAt: number
  readonly #code: number
  /** Encoded size on the wire. */
  readonly byteLength: number
  /** Offset of the 25 trace bytes in `#body`, or -1. */
  #traceAt: number
  #body: Uint8Array
  /** Whether the sender supplied a literal id rather than a compact one. */
  readonly #given: boolean
  #id: string | undefined
  #data: unknown = UNREAD
  #request: Answered | undefined
  /** The causal dependencies that delayed delivery, by producer. */
  waited: Readonly<Record<string, number>> | undefined
  /** Set by the layer that verified the message. */
  proven: Proven | undefined
  #security: SecurityContext | undefined
  /** Why `decodeWithin` refused the data. Such a message must not reach a handler. */
  refusal: MeshError | undefined
  /** Whether the encoded data is kept, so that `park` can release the much larger decoded form. */
  #isBulky = false
  /** Set by `decodeFrame`: nothing else uses the memory of the data. */
  isPrivate = false

  constructor(
    attributes: AttributeSet,
    id: string | undefined,
    ms: number,
    counter: number,
    time: number,
    extra: Extra | undefined,
    body: Uint8Array,
    traceAt: number,
    dataAt: number,
    code: number
  ) {
    this.attributes = attributes
    this.#id = id
    this.#given = id !== undefined
    this.#ms = ms
    this.#counter = counter
    this.#time = time
    this.extra = extra
    this.#body = body
    this.byteLength = body.length
    this.#traceAt = traceAt
    this.#dataAt = dataAt
    this.#code = code
  }

  get specversion(): '1.0' {
    return '1.0'
  }
  get id(): string {
    return (this.#id ??= formatId(this.#ms, this.#counter, this.attributes.lineage!))
  }
  get source(): string {
    return this.attributes.source
  }
  get type(): string {
    return this.attributes.type
  }
  get subject(): string | undefined {
    return this.attributes.subject
  }
  get time(): string {
    return this.extra?.time ?? isoTime(this.#time)
  }
  get datacontenttype(): string | undefined {
    return this.attributes.datacontenttype
  }
  get dataschema(): string | undefined {
    return this.attributes.dataschema
  }

  get data(): unknown {
    if (this.#data === UNREAD) {
      const body = this.#body
      // Copy small payloads, so that they do not retain a chunk shared with hundreds of other messages.
      const shared = this.isPrivate || body.buffer.byteLength > 2 * body.length + 1024
      this.#data = shared
        ? readDataCopy(body, this.#dataAt, this.#code)
        : readData(body.subarray(this.#dataAt), this.#code)
    }
    return this.#data
  }

  /** Decodes the data of a message whose bytes no other reader has. Aligned raw bytes are not copied. */
  decodeOwned(): void {
    const body = this.#body
    const at = body.byteOffset + this.#dataAt
    if (this.#code !== DataCode.bytes || (at & 7) !== 0) void this.data
    else this.#data = new Uint8Array(body.buffer, at, body.length - this.#dataAt)
  }

  /** Decodes the data of a message whose bytes other readers have too, so that it shares no memory with them. */
  decodeShared(): void {
    this.#data = readDataCopy(this.#body, this.#dataAt, this.#code)
  }

  /** Whether the data is long enough that it could exceed the limit. */
  needsCheck(limit: DecodeLimit): boolean {
    return needsCheck(this.#body, this.#dataAt, this.#code, limit)
  }

  /**
   * Decodes data from outside the node now. If the limit refuses it, `refusal` is set and the data is undefined. Throws
   * `ERR_MALFORMED`.
   */
  decodeWithin(limit: DecodeLimit): this {
    if (this.needsCheck(limit)) this.#decodeChecked(limit)
    else void this.data
    return this
  }

  /**
   * Like `decodeWithin` and `detach`, for a frame from a link. Returns true if the message no longer refers to the
   * frame. Raw bytes that have their buffer to themselves keep it. So does a signed or compressed message, until `detach`.
   */
  decodeFrame(limit: DecodeLimit): boolean {
    const body = this.#body
    const keepsBuffer = this.#code === DataCode.bytes && this.proven === undefined && fillsBuffer(body)
    if (keepsBuffer) this.#data = body.subarray(this.#dataAt)
    this.isPrivate = true
    this.decodeWithin(limit)
    if (this.#isSigned || this.compressed) return false
    this.detach()
    return !keepsBuffer
  }

  get #isSigned(): boolean {
    return this.proven !== undefined && (this.proven.protection & Protection.signed) !== 0
  }

  #decodeChecked(limit: DecodeLimit): void {
    try {
      const { plain, size } = checkPayload(this.#body.subarray(this.#dataAt), this.#code, limit)
      if (this.compressed) this.#data = decodeData(plain, formatOf(this.#code))
      else void this.data
      this.#isBulky = size > HELD_RATIO * this.#body.length
    } catch (error) {
      if (!(error instanceof MeshError) || error.code === 'ERR_MALFORMED') throw error
      this.refusal = error
      this.#data = undefined
    }
  }

  /** Checks the data against the limit without decoding it. Throws `ERR_MESSAGE_TOO_LARGE` or `ERR_MALFORMED`. */
  check(limit: DecodeLimit): void {
    if (this.needsCheck(limit)) checkPayload(this.#body.subarray(this.#dataAt), this.#code, limit)
  }

  /** Releases bulky data while the message waits in a queue. It is decoded again when it is read. */
  park(): void {
    if (this.#isBulky) this.#data = UNREAD
  }

  get compressed(): boolean {
    return isCompressed(this.#code)
  }

  get trace(): TraceContext | undefined {
    const at = this.#traceAt
    const extra = this.extra
    const hex = at < 0 ? '' : Buffer.from(this.#body.buffer, this.#body.byteOffset + at, TRACE_BYTES).toString('hex')
    if (at < 0 || NO_TRACE.test(hex)) {
      if (extra?.traceparent !== undefined) return traceOf(extra.traceparent, extra.tracestate)
      if (this.attributes.lineage === undefined) return undefined
      const request = this.#request?.trace
      if (request !== undefined) return nextSpan(request, this.id, !this.#given)
      if (this.#given) return rootTrace(this.id, false)
      return { traceparent: formatTrace(this.#ms, this.#counter, this.attributes.lineage) }
    }
    return traceOf(`00-${hex.slice(0, 32)}-${hex.slice(32, 48)}-${hex.slice(48)}`, extra?.tracestate)
  }

  /** Whether the trace is sampled. It avoids formatting the trace, since most messages start an unsampled one. */
  get sampled(): boolean {
    const at = this.#traceAt
    if (at >= 0) return (this.#body[at + TRACE_BYTES - 1]! & TraceFlag.sampled) !== 0
    if (this.#request === undefined && this.extra?.traceparent === undefined) return false
    const { trace } = this
    return trace !== undefined && isSampled(trace)
  }

  get causality(): Causality | undefined {
    const declared = this.extra?.causality as Causality | undefined
    return this.waited === undefined ? declared : { ...declared, dependencies: { ...this.waited } }
  }
  get guarantee(): DeliveryGuarantee | undefined {
    return this.attributes.guarantee
  }
  get extensions(): Message['extensions'] {
    const { sequence, extensions: own } = this.extra ?? NOTHING
    const shared = this.attributes.extensions
    if (sequence === undefined) return own === undefined ? shared : { ...shared, ...own }
    return { ...shared, ...own, sequence: `${sequence}`.padStart(16, '0') }
  }
  /** The verified security properties. Only the delegation is taken from the sender, because it is signed itself. */
  get security(): SecurityContext | undefined {
    if (this.#security !== undefined) return this.#security
    const delegation = this.declaredSecurity?.delegation
    if (this.proven === undefined) return delegation === undefined ? undefined : { delegation }
    this.#security = this.proven.of(this)
    if (delegation !== undefined) this.#security.delegation = delegation
    return this.#security
  }

  /** The unverified security properties that the sender declared. */
  get declaredSecurity(): SecurityContext | undefined {
    return (this.extra?.['security'] as SecurityContext | undefined) ?? this.attributes.security
  }

  /** Replaces the attributes with those of the original sender, for whom a trusted node has sent the message. */
  vouchedAs(attributes: AttributeSet): void {
    this.attributes = attributes
  }

  /** Links this reply to its request. The stream correlates them, so the header omits the request's id. */
  answers(request: Answered): this {
    this.#request = request
    return this
  }

  /** Replaces the data with a stream that arrives in separate frames, or with a value that was never encoded. */
  carry(data: unknown): void {
    this.#data = data
    this.#isBulky = false
  }

  get routing(): RoutingMetadata | undefined {
    const extra = this.extra
    const shared = this.attributes.routing
    const correlation = this.#request?.id ?? extra?.correlation
    const key = extra?.key
    const hops = extra?.hops
    if (correlation === undefined && key === undefined && hops === undefined) return shared
    const routing: RoutingMetadata = { ...shared }
    if (correlation !== undefined) routing.correlation = correlation
    if (key !== undefined) routing.key = key
    if (hops !== undefined) routing.hops = hops
    return routing
  }

  get qos(): QosRequirements | undefined {
    const deadline = this.extra?.deadline
    return deadline === undefined ? this.attributes.qos : { ...this.attributes.qos, deadline }
  }

  /** Decodes the data now, so that invalid bytes throw `ERR_MALFORMED` here, and releases the receive buffer. */
  detach(): this {
    if (this.#isBulky || this.refusal !== undefined) {
      if (this.#body.length < this.#body.buffer.byteLength) this.#body = new Uint8Array(this.#body)
      return this
    }
    void this.data
    // A signature covers the original encoding, so keep it.
    if (this.#isSigned) {
      this.#body = new Uint8Array(this.#body)
    } else if (this.#expandsWhenInflated) {
      this.#body = new Uint8Array(this.#body)
      this.#data = UNREAD
    } else if (this.#traceAt >= 0 && this.#body.length > TRACE_BYTES) {
      this.#body = Uint8Array.prototype.slice.call(this.#body, this.#traceAt, this.#traceAt + TRACE_BYTES)
      this.#traceAt = 0
    } else if (this.#traceAt < 0) {
      this.#body = EMPTY
    }
    return this
  }

  /** False once `detach` has released the encoded data. */
  get #expandsWhenInflated(): boolean {
    const { length } = this.#body
    if (!this.compressed || length <= this.#dataAt) return false
    return inflatedLength(this.#body.subarray(this.#dataAt)) > HELD_RATIO * length
  }

  /** Releases the data once it is stored elsewhere. */
  forget(): void {
    this.carry(undefined)
    this.#body = EMPTY
    this.#traceAt = -1
  }

  /** Returns the message for forwarding, with its data still encoded. Must be called before `detach`. */
  outgoing(): Outgoing {
    const body = this.#body
    const traced = this.#traceAt >= 0 || this.extra?.traceparent !== undefined
    return {
      attributes: this.attributes,
      id: this.#given ? this.#id : undefined,
      ms: this.#ms,
      counter: this.#counter,
      time: this.#given || this.#time !== this.#ms ? this.time : undefined,
      trace: traced ? this.trace : undefined,
      extra: this.extra,
      code: this.#code,
      data: body.subarray(this.#dataAt)
    }
  }

  /** Returns a plain object with all defined attributes, suitable for spreading, cloning or printing. */
  toJSON(): Message {
    return attributesOf(this) as unknown as Message
  }

  [PLAIN_FORM](): Message {
    return this.toJSON()
  }

  [Symbol.for('nodejs.util.inspect.custom')](): Message {
    return this.toJSON()
  }
}

function fillsBuffer(body: Uint8Array): boolean {
  const { byteOffset, length } = body
  return length > MAX_POOLED_BYTES && byteOffset <= MAX_FRAMING_BYTES && byteOffset + length === body.buffer.byteLength
}
