/** An agent-to-agent secure channel, layered on a channel between their hosts. */

import { writeVarint } from '../../../protocols/envelope/bytes/varint.ts'
import { MeshError, toRemoteShape } from '../../../protocols/errors.ts'
import { FrameReader } from '../../../protocols/framing/frame-reader.ts'
import { encodeRefusal } from '../../../protocols/secure-channel/codec.ts'
import { Kind, MAX_HANDSHAKE, MAX_RECORD } from '../../../protocols/secure-channel/constants.ts'
import { afterStall } from '../../base/deadline.ts'
import type { Channel, Clock, Timer } from '../../base/ports.ts'
import type { ChannelSecuritySpec } from '../../links/types.ts'
import type { ChannelHandshake } from './handshake.ts'
import { RecordReader, RecordWriter } from './records.ts'
import type { Session } from './session.ts'
import type { VerifiedRecord } from './verified-record.ts'

const ignore = (): void => {}

interface Frame {
  readonly kind: number
  readonly body: Uint8Array
}

export interface SecureChannelComponents {
  readonly clock: Clock
  readonly handshake: ChannelHandshake
  /** Handshake timeout in ms. */
  readonly timeout: number
}

/**
 * Each write becomes one record, which is fully verified before delivery. No data passes before the handshake completes
 * or after a record fails verification.
 */
export class SecureChannel implements Channel {
  onBytes: (chunk: Uint8Array) => void = ignore
  onDrain: () => void = ignore
  onClose: (error?: Error) => void = ignore
  /** Called before each record is delivered. Throws to abort the channel. */
  beforeRecord: (session: Session) => void = ignore
  /** The record whose content is being delivered. */
  record: VerifiedRecord | undefined
  session: Session | undefined
  readonly #inner: Channel
  readonly #components: SecureChannelComponents
  readonly #reader = new FrameReader(MAX_RECORD + 1, (kind, body) => this.#frame({ kind, body }))
  readonly #established = Promise.withResolvers<void>()
  readonly #timer: Timer
  readonly #openedAt: number
  /** Writes queued until the handshake completes. */
  readonly #unsent: { bytes: Uint8Array; leaves: Uint8Array | undefined }[] = []
  /** Frames received while paused or processing the handshake. */
  #unread: Frame[] = []
  #complete: ((answer: Uint8Array) => Promise<Session>) | undefined
  #writer: RecordWriter | undefined
  #records: RecordReader | undefined
  #handshaking = false
  #paused = false
  #closed = false

  /** `securitySpec` is set on the initiating side. */
  constructor(
    inner: Channel,
    parts: SecureChannelComponents,
    securitySpec: ChannelSecuritySpec | undefined,
    interruptedAt = (): number => Number.NEGATIVE_INFINITY
  ) {
    this.#inner = inner
    this.#components = parts
    this.#openedAt = parts.clock.now()
    this.#established.promise.catch(ignore)
    this.#timer = afterStall(parts.clock, parts.timeout, interruptedAt, () =>
      this.abort(new MeshError('ERR_LIMIT', `The secure channel handshake with ${inner.peer} timed out`))
    )
    inner.onBytes = (chunk) => this.#bytes(chunk)
    inner.onDrain = () => {
      if (this.#writer !== undefined) this.onDrain()
    }
    inner.onClose = (error) => this.#close(error)
    if (securitySpec === undefined) return
    const { offer, complete } = parts.handshake.offer(inner, securitySpec)
    this.#complete = complete
    inner.write(framed(Kind.handshake, [offer]))
  }

  get peer(): string {
    return this.#inner.peer
  }
  get protocol(): string {
    return this.#inner.protocol
  }
  get direction(): 'inbound' | 'outbound' {
    return this.#inner.direction
  }

  /** The received bytes of an incomplete record. */
  get held(): number {
    return this.#reader.held
  }

  write(bytes: Uint8Array, leaves?: Uint8Array): boolean {
    if (this.#closed) return true
    if (this.#writer === undefined) {
      this.#unsent.push({ bytes, leaves })
      return false
    }
    return this.#inner.write(framed(Kind.record, this.#writer.write(bytes, leaves, this.#components.clock.now())))
  }

  pause(): void {
    this.#paused = true
    this.#inner.pause()
  }

  resume(): void {
    this.#paused = false
    this.#read()
  }

  async close(): Promise<void> {
    if (this.#unsent.length > 0) await this.#established.promise.catch(ignore)
    this.#timer.cancel()
    await this.#inner.close()
  }

  abort(error: Error): void {
    if (this.#closed) return
    this.#inner.abort(error)
    this.#close(error)
  }

  #close(error: Error | undefined): void {
    if (this.#closed) return
    this.#closed = true
    this.#timer.cancel()
    this.#unsent.length = this.#unread.length = 0
    this.#established.reject(error)
    this.onClose(error)
  }

  // ---- reading -----------------------------------------------------------------------------------------------------

  #bytes(chunk: Uint8Array): void {
    if (this.#closed) return
    try {
      this.#reader.push(chunk)
      if (this.session === undefined && this.#reader.held > MAX_HANDSHAKE) throw tooLong()
    } catch (error) {
      this.abort(error as Error)
    }
  }

  #frame(frame: Frame): void {
    if (this.#closed) return
    if (this.#handshaking || this.#paused || this.#unread.length > 0) this.#unread.push(frame)
    else this.#take(frame)
  }

  #take({ kind, body }: Frame): void {
    if (this.#records !== undefined && kind === Kind.record) {
      this.beforeRecord(this.session!)
      const { content, record } = this.#records.read(body)
      this.record = record
      this.onBytes(content)
    } else if (this.session === undefined && kind === Kind.handshake) {
      if (body.length > MAX_HANDSHAKE) throw tooLong()
      const session = this.#complete?.(body) ?? this.#answer(body)
      this.#handshaking = true
      this.#inner.pause()
      const established = (between: Session): void => {
        this.#begin(between)
        this.#complete = undefined
        this.#read()
      }
      session.then(established).catch((error) => this.#refuse(error))
    } else {
      throw new MeshError('ERR_PROTOCOL', `unexpected frame of kind ${kind} on a secure channel`)
    }
  }

  /** Processes queued frames and resumes reading. */
  #read(): void {
    this.#handshaking = false
    try {
      while (this.#unread.length > 0 && !this.#paused && !this.#closed) this.#take(this.#unread.shift()!)
    } catch (error) {
      this.abort(error as Error)
    }
    if (!this.#paused && !this.#closed) this.#inner.resume()
  }

  // ---- handshake ----

  async #answer(body: Uint8Array): Promise<Session> {
    const { answer, session } = await this.#components.handshake.answer(this.#inner, body, this.#openedAt)
    if (!this.#closed) this.#inner.write(framed(Kind.handshake, [answer]))
    return session
  }

  #begin(session: Session): void {
    if (this.#closed) return
    this.#timer.cancel()
    this.session = session
    this.#writer = new RecordWriter(session)
    this.#records = new RecordReader(session)
    let free = true
    for (const { bytes, leaves } of this.#unsent.splice(0)) free = this.write(bytes, leaves)
    this.#established.resolve()
    if (free) this.onDrain()
  }

  /** A responder sends the reason for a failed handshake before closing. */
  #refuse(error: MeshError): void {
    if (this.#closed) return
    if (this.#complete === undefined && this.session === undefined) {
      const { code, message } = toRemoteShape(error)
      this.#inner.write(framed(Kind.handshake, [encodeRefusal({ code, message })]))
      void this.#inner.close().catch(ignore)
      this.#close(error)
    } else this.abort(error)
  }
}

function framed(kind: number, parts: readonly Uint8Array[]): Uint8Array {
  const length = parts.reduce((sum, part) => sum + part.length, 1)
  const head = new Uint8Array(5)
  const at = writeVarint(head, 0, length)
  head[at] = kind
  return Buffer.concat([head.subarray(0, at + 1), ...parts])
}

function tooLong(): MeshError {
  return new MeshError('ERR_LIMIT', `The secure channel handshake exceeds ${MAX_HANDSHAKE} bytes`)
}
