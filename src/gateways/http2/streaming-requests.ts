import { MeshError } from '../../../protocols/errors.ts'
import { Media } from '../../../protocols/http2/constants.ts'
import { isWhole } from '../../../protocols/http2/content.ts'
import { EVENT_STREAM_HEADERS, HEARTBEAT, HEARTBEAT_MS } from '../../../protocols/http2/event-stream.ts'
import {
  BYTES,
  EVENTS,
  type PartReader,
  type PartWriter,
  readerFor,
  writerFor
} from '../../../protocols/http2/parts.ts'
import { isPlainCall } from '../../../protocols/http2/plain.ts'
import { problemOf } from '../../../protocols/http2/problem.ts'
import type { Clock } from '../../base/ports.ts'
import { UNSHARED } from '../../delivery/requests/request-body.ts'
import type { GatewayComponents } from '../gateway.ts'
import { every } from '../timers.ts'
import { CallReader } from './call-reader.ts'
import { inTrace } from './in-trace.ts'
import type { HttpExchange } from './listener/exchange.ts'
import { targetOf } from './options.ts'
import type { ProxyAgents } from './proxy-agents.ts'

const NOT_REPLICATED = 'A streamed reply cannot be replicated. Post to /replicated/jobs/{agent}, and follow its events.'

/**
 * Serves streaming HTTP requests. The reply is always streamed, and so is the request body unless it is JSON or an
 * event. Backpressure applies in both directions.
 */
export class StreamingRequests {
  readonly #components: GatewayComponents
  readonly #reader: CallReader
  readonly #proxies: ProxyAgents
  readonly #maxBytes: number

  /** `maxBytes` applies to one stream element. */
  constructor(components: GatewayComponents, proxies: ProxyAgents, maxBytes: number) {
    this.#components = components
    this.#reader = new CallReader(components.clock)
    this.#proxies = proxies
    this.#maxBytes = maxBytes
  }

  async answer(
    kind: 'requests' | 'streams',
    exchange: HttpExchange,
    caller: string,
    agent: string,
    messageType?: string
  ): Promise<void> {
    const type = exchange.headers['content-type']
    const whole = kind === 'requests' || isWhole(type) ? await exchange.body(this.#maxBytes) : undefined
    const call = this.#reader.one(kind, exchange, whole, messageType)
    if (call.options.durable === 'replicated') throw new MeshError('ERR_USAGE', NOT_REPLICATED)
    const gone = new AbortController()
    exchange.onGone = () => gone.abort()
    const options = { ...call.options, signal: gone.signal }
    const data = whole === undefined ? this.#valuesOf(exchange, type) : call.data
    const proxy = this.#proxies.as(caller, call.source)
    const parts = inTrace(call, () => proxy.stream(targetOf(agent, call), data, options))
    await copy(exchange, parts, this.#components.clock)
  }

  #valuesOf(exchange: HttpExchange, type: string | undefined): AsyncIterable<unknown> {
    const reader = readerFor(type, this.#maxBytes, this.#components.decoding)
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

export function acceptsEvents({ headers }: HttpExchange): boolean {
  return headers.accept?.includes(Media.events) === true
}

/** The headers wait for the first part or heartbeat, so that an early failure still gets its own status. */
async function copy(exchange: HttpExchange, parts: AsyncIterable<{ data: unknown }>, clock: Clock): Promise<void> {
  let writer: PartWriter | undefined
  const beat = (): void => {
    writer ??= begin(exchange, undefined)
    if (exchange.whenWritable() === undefined) exchange.write(HEARTBEAT)
  }
  const timer = acceptsEvents(exchange) ? every(clock, HEARTBEAT_MS, beat) : undefined
  try {
    for await (const { data } of parts) {
      writer ??= begin(exchange, data)
      for (const chunk of writer.write(data)) exchange.write(chunk)
      const whenWritable = exchange.whenWritable()
      if (whenWritable !== undefined) await whenWritable
    }
    writer ??= begin(exchange, undefined)
    if (writer.trailer !== undefined) exchange.write(writer.trailer)
    exchange.end()
  } catch (error) {
    if (writer === undefined) throw error
    abortResponse(exchange, writer, error)
  } finally {
    timer?.cancel()
  }
}

function begin(exchange: HttpExchange, first: unknown): PartWriter {
  const { headers } = exchange
  const writer = acceptsEvents(exchange) ? EVENTS : writerFor(headers.accept, first, isPlainCall(headers))
  exchange.open(200, writer === EVENTS ? EVENT_STREAM_HEADERS : { 'content-type': writer.type })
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
