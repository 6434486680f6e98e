import { MeshError } from '../../../protocols/errors.ts'
import { Media } from '../../../protocols/http2/constants.ts'
import { isWhole } from '../../../protocols/http2/content.ts'
import { fromBinary, fromHttp } from '../../../protocols/http2/events.ts'
import { BYTES, type PartReader, type PartWriter, readerFor, writerFor } from '../../../protocols/http2/parts.ts'
import { problemOf } from '../../../protocols/http2/problem.ts'
import type { Clock } from '../../base/ports.ts'
import { UNSHARED } from '../../delivery/requests/outgoing-request.ts'
import type { HttpExchange } from './exchange.ts'
import { inTrace } from './in-trace.ts'
import { preferencesOf, requestOptionsOf, targetOf } from './options.ts'
import type { ProxyAgents } from './proxy-agents.ts'

const NOTHING = new Uint8Array(0)

/**
 * Serves streaming HTTP requests. The reply is always streamed, and so is the request body unless it is JSON or an
 * event. Backpressure applies in both directions.
 */
export class StreamingRequests {
  readonly #clock: Clock
  readonly #proxies: ProxyAgents
  readonly #maxBytes: number

  /** `maxBytes` limits one stream element. */
  constructor(clock: Clock, proxies: ProxyAgents, maxBytes: number) {
    this.#clock = clock
    this.#proxies = proxies
    this.#maxBytes = maxBytes
  }

  async answer(exchange: HttpExchange, caller: string, agent: string): Promise<void> {
    const { headers } = exchange
    const type = headers['content-type']
    const now = this.#clock.now()
    const whole = isWhole(type) ? await exchange.body(this.#maxBytes) : undefined
    const [event, ...more] = whole === undefined ? [fromBinary(headers, NOTHING, now)] : fromHttp(headers, whole, now)
    if (event === undefined || more.length > 0)
      throw new MeshError('ERR_INVALID_MESSAGE', 'A request must contain exactly one event')
    const gone = new AbortController()
    exchange.onGone = () => gone.abort()
    const options = { ...requestOptionsOf(event, preferencesOf(headers), now), signal: gone.signal }
    const data = whole === undefined ? this.#valuesOf(exchange, type) : event.data
    const proxy = this.#proxies.as(caller, event.source)
    await copy(
      exchange,
      inTrace(event, () => proxy.stream(targetOf(agent, event), data, options))
    )
  }

  #valuesOf(exchange: HttpExchange, type: string | undefined): AsyncIterable<unknown> {
    const reader = readerFor(type, this.#maxBytes)
    // Raw bytes need no parsing.
    return reader === BYTES
      ? Object.assign(exchange.chunks(), { [UNSHARED]: true })
      : valuesOf(exchange.chunks(), reader)
  }
}

async function* valuesOf(chunks: AsyncIterable<Uint8Array>, reader: PartReader): AsyncGenerator<unknown, void> {
  for await (const chunk of chunks) yield* reader.push(chunk)
  yield* reader.end()
}

async function copy(exchange: HttpExchange, parts: AsyncIterable<{ data: unknown }>): Promise<void> {
  let writer: PartWriter | undefined
  try {
    for await (const { data } of parts) {
      writer ??= begin(exchange, data)
      for (const chunk of writer.write(data)) exchange.write(chunk)
      const room = exchange.room()
      if (room !== undefined) await room
    }
    if (writer === undefined) exchange.open(200, { 'content-type': Media.parts })
    exchange.end()
  } catch (error) {
    if (writer === undefined) throw error
    abortResponse(exchange, writer, error)
  }
}

function begin(exchange: HttpExchange, first: unknown): PartWriter {
  const writer = writerFor(exchange.headers.accept, first)
  exchange.open(200, { 'content-type': writer.type })
  return writer
}

/** Ends a failed response so that the client cannot mistake it for a complete one. */
function abortResponse(exchange: HttpExchange, writer: PartWriter, error: unknown): void {
  const last = writer.fail(problemOf(error))
  if (last === undefined) exchange.reset()
  else {
    exchange.write(last)
    exchange.end()
  }
}
