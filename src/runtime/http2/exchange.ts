import { constants, type IncomingHttpHeaders, type ServerHttp2Stream } from 'node:http2'
import { MeshError } from '../../../protocols/errors.ts'
import { joinCrumbs } from '../../../protocols/framing/frame-reader.ts'
import type { Enlisted } from '../../core/delivery/roster.ts'
import { Inflow } from './inflow.ts'
import { own, receive, resume, type StreamOwner } from './owned-stream.ts'
import type { Visitor } from './visitor.ts'

export type ResponseHeaders = Readonly<Record<string, string>>

/** What an exchange asks of its server. */
export interface ExchangeHost {
  /** Monotonic ms of the next look at who makes this node wait: nobody is found late before his time. */
  readonly next: number
  /** Bytes of whole bodies may be held: false where there are too many. */
  hold(bytes: number): boolean
  release(bytes: number): void
  ended(exchange: Exchange): void
}

/**
 * A request and its response. Invariant: it is answered once, by `answer`, or by `open` and what follows, unless it is over
 * before. A client that lets it wait too long loses the stream: see `waitingSince`.
 */
export class Exchange implements Enlisted, StreamOwner {
  readonly headers: IncomingHttpHeaders
  readonly visitor: Visitor
  /** Called when nobody waits for the answer any longer. */
  onGone: (() => void) | undefined
  /** Called when the stream has closed: the whole response was written, or the client is gone. */
  onClosed: (() => void) | undefined
  /** Monotonic ms since when the client is waited for; infinite while it is not. */
  waitingSince = Number.POSITIVE_INFINITY
  place = -1
  /** It was broken off. */
  isReset = false
  readonly #stream: ServerHttp2Stream
  readonly #host: ExchangeHost
  #held = 0
  #ended = false
  /** All of the request is here. */
  #whole = false
  #room: PromiseWithResolvers<void> | undefined
  /** Of the whole body, while somebody waits for it. */
  #chunks: Uint8Array[] | undefined
  #most = 0
  #reader: PromiseWithResolvers<Uint8Array> | undefined
  /** Of the body as it comes. */
  #inflow: Inflow | undefined

  constructor(stream: ServerHttp2Stream, headers: IncomingHttpHeaders, visitor: Visitor, host: ExchangeHost) {
    this.#stream = stream
    this.headers = headers
    this.visitor = visitor
    this.#host = host
    own(stream, this)
  }

  /** Who calls, as it was authenticated; undefined for whoever may not. */
  get caller(): string | undefined {
    return this.visitor.nameOf(this.headers.authorization)
  }

  /** The client is gone, or was answered. */
  get over(): boolean {
    return this.#ended || this.#stream.destroyed || this.#stream.closed
  }

  /** The whole body. Rejects with `ERR_MESSAGE_TOO_LARGE`, `ERR_OVERLOADED`, `ERR_ABORTED` (it ended before its end). */
  body(maxBytes: number): Promise<Uint8Array> {
    if (Number(this.headers['content-length'] ?? 0) > maxBytes) return Promise.reject(tooLarge(maxBytes))
    const reader = Promise.withResolvers<Uint8Array>()
    this.#reader = reader
    this.#chunks = []
    this.#most = maxBytes
    this.waitingSince = this.#host.next
    receive(this.#stream)
    return reader.promise
  }

  received(chunk: Uint8Array): boolean {
    if (this.#inflow !== undefined) return this.#inflow.received(chunk)
    const chunks = this.#chunks
    if (chunks === undefined) return true
    this.#held += chunk.length
    const room = this.#host.hold(chunk.length)
    if (room && this.#held <= this.#most) {
      chunks.push(chunk)
      joinCrumbs(chunks)
      return true
    }
    this.#chunks = undefined
    this.#reader!.reject(
      room ? tooLarge(this.#most) : new MeshError('ERR_OVERLOADED', 'this node is receiving too much')
    )
    return true
  }

  complete(): void {
    if (this.#whole) return
    this.waitingSince = Number.POSITIVE_INFINITY
    this.#whole = true
    this.#inflow?.complete()
    const chunks = this.#chunks
    if (chunks === undefined) return
    this.#chunks = undefined
    this.#reader!.resolve(chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks))
  }

  /** The body as it comes. Its reader hears `ERR_ABORTED` where it ended before its end. */
  chunks(): AsyncIterable<Uint8Array> {
    this.#inflow = new Inflow({
      brokenOff,
      resume: () => resume(this.#stream),
      waits: (waiting) => {
        this.waitingSince = waiting ? this.#host.next : Number.POSITIVE_INFINITY
      }
    })
    receive(this.#stream)
    return this.#inflow
  }

  /** The whole response; of one that was opened before the rest cannot be had, and its reader is to see that. */
  answer(status: number, headers: ResponseHeaders, body: Uint8Array | string): void {
    if (this.over) return
    const stream = this.#stream
    if (stream.headersSent) {
      this.reset()
      return
    }
    const raw = [':status', `${status}`]
    for (const name in headers) raw.push(name, headers[name]!)
    const empty = body.length === 0 || this.headers[':method'] === 'HEAD'
    stream.respond(raw, empty ? EMPTY : undefined)
    if (!empty) stream.end(body)
    this.#answered()
  }

  /** Begins a response whose body follows by `write`. */
  open(status: number, headers: ResponseHeaders): void {
    if (this.over) return
    this.#stream.on('drain', () => this.#drained())
    this.#stream.respond({ ':status': status, ...headers })
  }

  /** Takes the bytes whatever `room` says, which is for the caller to heed. */
  write(bytes: Uint8Array | string): void {
    if (this.over || this.#stream.write(bytes)) return
    this.waitingSince = this.#host.next
    this.#room ??= Promise.withResolvers()
  }

  /** Undefined where more may be written now; else resolves once that is so, or nobody reads any longer. */
  room(): Promise<void> | undefined {
    return this.#room?.promise
  }

  end(): void {
    if (this.over) return
    this.#stream.end()
    this.#answered()
  }

  #answered(): void {
    const stream = this.#stream
    this.#ended = true
    this.waitingSince = this.#host.next
    // What is still to come of the request is not wanted (RFC 9113 §8.1), nor held until the response has left.
    if (!this.#whole && !stream.readableEnded && !stream.endAfterHeaders)
      stream.on('finish', () => stream.close()).resume()
  }

  /** Breaks it off: whoever reads the response sees that it is not whole. */
  reset(code: number = constants.NGHTTP2_INTERNAL_ERROR): void {
    this.#stream.close(code)
    this.isReset = true
    // For it to take the news.
    this.waitingSince = this.#host.next
  }

  #drained(): void {
    this.waitingSince = Number.POSITIVE_INFINITY
    this.#room?.resolve()
    this.#room = undefined
  }

  closed(): void {
    const answered = this.#ended
    this.#ended = true
    this.#drained()
    if (this.#chunks !== undefined) this.#reader!.reject(brokenOff())
    this.#inflow?.closed()
    if (this.#held > 0) this.#host.release(this.#held)
    this.#host.ended(this)
    if (!answered) this.onGone?.()
    this.onClosed?.()
  }
}

const EMPTY = { endStream: true }

function brokenOff(): MeshError {
  return new MeshError('ERR_ABORTED', 'the client broke off')
}

function tooLarge(maxBytes: number): MeshError {
  return new MeshError('ERR_MESSAGE_TOO_LARGE', `a body of more than ${maxBytes} bytes; send larger data as a stream`)
}
