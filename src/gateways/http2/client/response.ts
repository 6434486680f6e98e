import { type ClientHttp2Stream, constants, type IncomingHttpHeaders } from 'node:http2'
import { MeshError } from '../../../../protocols/errors.ts'
import { readBody } from '../../bounded-body.ts'
import { BodyReader } from '../listener/body-reader.ts'
import { own, receive, reset, resume } from '../listener/owned-stream.ts'
import type { RequestTransfer } from './request-transfer.ts'

/** An HTTP/2 response whose body can be buffered or streamed. */
export class HttpResponse {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly #stream: ClientHttp2Stream
  readonly #transfer: RequestTransfer

  constructor(stream: ClientHttp2Stream, headers: IncomingHttpHeaders, transfer: RequestTransfer) {
    this.#transfer = transfer
    this.#stream = stream
    this.headers = headers
    this.status = Number(headers[':status'])
  }

  /** Buffers the body. Rejects with `ERR_MESSAGE_TOO_LARGE`, or `ERR_LINK_CLOSED` if it is truncated. */
  async body(maxBytes: number): Promise<Uint8Array> {
    try {
      return await readBody(this.chunks(), maxBytes)
    } catch (error) {
      this.cancel()
      throw error
    }
  }

  /** Streams the body. Throws `ERR_LINK_CLOSED` if it is truncated. */
  chunks(): AsyncIterable<Uint8Array> {
    const stream = this.#stream
    const inflow = new BodyReader({
      brokenOff: interruptedError,
      resume: () => resume(stream),
      arrived: (bytes) => this.#transfer.received(bytes)
    })
    own(stream, inflow)
    receive(stream)
    return inflow
  }

  cancel(): void {
    reset(this.#stream, constants.NGHTTP2_CANCEL)
  }
}

export function interruptedError(cause?: unknown): MeshError {
  return new MeshError('ERR_LINK_CLOSED', 'The peer closed the stream before the response was complete', { cause })
}
