/** Adapts the A2A SDK's Express responses to web-standard responses. */

import { HEARTBEAT, HEARTBEAT_MS } from '../../../protocols/http2/event-stream.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { every } from '../timers.ts'

const BUFFERED_EVENTS = 8

/** The subset of an Express response that the SDK's routers use. It produces a web-standard `Response`. */
export class ResponseWriter {
  headersSent = false
  writableEnded = false
  readonly #clock: Clock
  readonly #response = Promise.withResolvers<Response>()
  readonly #headers = new Headers({ 'content-type': 'application/json' })
  #status = 200
  #stream: ReadableStreamDefaultController<Uint8Array> | undefined
  #writable: PromiseWithResolvers<void> | undefined
  #heartbeat: Timer | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get response(): Promise<Response> {
    return this.#response.promise
  }

  status(code: number): this {
    this.#status = code
    return this
  }

  setHeader(name: string, value: unknown): this {
    this.#headers.set(name, String(value))
    return this
  }

  append(name: string, value: string): void {
    this.#headers.append(name, value)
  }

  json(value: unknown): void {
    this.send(JSON.stringify(value))
  }

  send(body: string | ReadableStream<Uint8Array> | null): void {
    this.headersSent = true
    this.#response.resolve(new Response(body, { status: this.#status, headers: this.#headers }))
  }

  /** Starts an event stream. */
  flushHeaders(): void {
    const start = (controller: ReadableStreamDefaultController<Uint8Array>): void => {
      this.#stream = controller
    }
    const source = { start, pull: () => this.#resume(), cancel: () => this.#close() }
    this.send(new ReadableStream<Uint8Array>(source, { highWaterMark: BUFFERED_EVENTS }))
    this.#heartbeat = every(this.#clock, HEARTBEAT_MS, () => this.#writable === undefined && this.write(HEARTBEAT))
  }

  write(text: string | Uint8Array): void {
    if (this.writableEnded || this.#stream === undefined) return
    this.#stream.enqueue(Buffer.from(text))
    if (this.#stream.desiredSize! <= 0) this.#writable ??= Promise.withResolvers()
  }

  /** Undefined unless the client is behind. */
  whenWritable(): Promise<void> | undefined {
    return this.#writable?.promise
  }

  end(): void {
    if (!this.headersSent) this.send(null)
    if (!this.writableEnded) this.#stream?.close()
    this.#close()
  }

  /** Leaves the error response to the listener. */
  fail(error: unknown): void {
    this.#response.reject(error)
    this.end()
  }

  #resume(): void {
    this.#writable?.resolve()
    this.#writable = undefined
  }

  #close(): void {
    this.writableEnded = true
    this.#heartbeat?.cancel()
    this.#resume()
  }
}
