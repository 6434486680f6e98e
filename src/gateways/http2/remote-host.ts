/** Delivers messages, requests and streams to the agents of a remote node over HTTP/2. */

import type { DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import { isTooLarge } from '../../../protocols/envelope/decoded-size/check.ts'
import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import { attributesOf } from '../../../protocols/envelope/message/validate.ts'
import { MeshError, RemoteError } from '../../../protocols/errors.ts'
import { Header, Media } from '../../../protocols/http2/constants.ts'
import { fromHttp, toHttp } from '../../../protocols/http2/events.ts'
import { FRAMES, type PartReader, readerFor } from '../../../protocols/http2/parts.ts'
import { errorOf } from '../../../protocols/http2/problem.ts'
import type { Clock } from '../../base/ports.ts'
import { sourceIn } from '../../base/source.ts'
import { LocalCall } from '../../messaging/calls/local-call.ts'
import type { ServedCall } from '../../messaging/calls/served-call.ts'
import type { Inbound } from '../../messaging/point-to-point/inbound.ts'
import { FOREIGN_INSTANCE } from '../../routing/foreign-hosts.ts'
import type { ForeignHost } from '../../routing/foreign-types.ts'
import type { Http2Peer, HttpRequest } from './client/peer.ts'
import type { HttpResponse } from './client/response.ts'
import { requestedGuarantee } from './options.ts'

export interface RemoteHostComponents {
  peer: Http2Peer
  origin: string
  region: string | undefined
  zone: string | undefined
  clock: Clock
  /** Maximum message size. */
  maxBytes: number
  limit: DecodeLimit
}

type Content = Pick<HttpRequest, 'headers' | 'body'>

/** Applies to messages that have no timeout of their own. */
const DEFAULT_TIMEOUT_MS = 30_000

export class RemoteHost implements ForeignHost {
  readonly transport = 'http2'
  readonly peer: string
  readonly region: string | undefined
  readonly zone: string | undefined
  readonly #components: RemoteHostComponents

  constructor(components: RemoteHostComponents) {
    this.peer = components.origin
    this.region = components.region
    this.zone = components.zone
    this.#components = components
  }

  readonly deliver = (inbound: Inbound): void => {
    this.#send(inbound).then(
      () => inbound.done(),
      (error: unknown) => inbound.refuse(error)
    )
  }

  readonly serve = (call: ServedCall): void => {
    const { message, stream } = call
    const answered = stream || sourceIn(message.data) !== undefined ? this.#stream(call) : this.#request(call)
    answered.catch((error: unknown) => call.fail(error, error instanceof RemoteError && error.thrown))
  }

  async #send({ message, target, timeout }: Inbound): Promise<void> {
    refuseReturn(message, target)
    const { headers, body } = toHttp(triedOnce(message), 'binary')
    // A lease lasts as long as the connection, which `RemoteHostMonitor` probes.
    const limit = message.guarantee?.lease === true ? Number.POSITIVE_INFINITY : (timeout ?? DEFAULT_TIMEOUT_MS)
    const request = { headers, body, timeout: limit, isHardLimit: timeout !== undefined }
    const response = await this.#post(message, pathOf('messages', target), request)
    await response.body(this.#components.maxBytes)
  }

  async #request(call: ServedCall): Promise<void> {
    const { message, target } = call
    refuseReturn(message, target)
    const response = await this.#ask(call, 'requests', toHttp(addressed(message), 'binary'))
    const { maxBytes, limit, clock } = this.#components
    const reply = replyIn(response, await response.body(maxBytes), clock.now(), limit)
    call.reply(replyAttributes(reply), reply.data)
  }

  async #stream(call: ServedCall): Promise<void> {
    const { message, target } = call
    refuseReturn(message, target)
    const data = sourceIn(message.data)
    const { headers, body } =
      data === undefined
        ? toHttp(untimed(message), 'structured')
        : { headers: { ...toHttp(withoutData(message), 'binary').headers, ...FRAMED }, body: framed(data) }
    const response = await this.#ask(call, 'streams', { headers: { ...headers, accept: Media.parts }, body })
    const reader = readerFor(response.headers['content-type'], this.#components.maxBytes, this.#components.limit)
    try {
      await copy(response, reader, call, `${this.peer}/agents/${encodeURIComponent(target)}`)
    } catch (error) {
      response.cancel()
      throw error
    }
  }

  #ask(call: ServedCall, kind: 'requests' | 'streams', { headers, body }: Content): Promise<HttpResponse> {
    const left =
      call.deadline === undefined ? undefined : Math.max(0, call.deadline - this.#components.clock.monotonic())
    // Rounded up to whole seconds (RFC 7240 §4.3). The peer counts from the last byte. The caller times the call itself.
    // A streamed body arrives while the handler runs, so the peer must not get its default timeout as a limit.
    const isUnlimited = left === undefined || (call.streamed && call instanceof LocalCall && call.timeout !== undefined)
    const prefer = isUnlimited ? {} : { prefer: `wait=${Math.ceil(left / 1_000)}` }
    return this.#post(call.message, pathOf(kind, call.target), {
      headers: { ...prefer, ...headers },
      body,
      timeout: Number.POSITIVE_INFINITY,
      started: (progress) => {
        call.transfer = progress
      },
      transfer: kind === 'streams',
      cancellable: (cancel) => {
        call.onCancel = cancel
      }
    })
  }

  /** Rejects unless the status is a success. */
  async #post({ id, type }: Message, path: string, request: HttpRequest): Promise<HttpResponse> {
    request.headers = { ':method': 'POST', ':path': path, [Header.id]: id, [Header.type]: type, ...request.headers }
    const response = await this.#components.peer.ask(request)
    if (response.status >= 200 && response.status < 300) return response
    throw errorOf(response.status, await response.body(this.#components.maxBytes))
  }
}

const FRAMED = { 'content-type': Media.parts }

/** Forwards response parts with backpressure, or the single reply if the call is not a stream. */
async function copy(response: HttpResponse, reader: PartReader, call: ServedCall, source: string): Promise<void> {
  const attributes = { source, type: `${call.message.type}.reply` }
  const replies: unknown[] = []
  const take = async (values: readonly unknown[]): Promise<void> => {
    for (const value of values) {
      for (let whenWritable = call.whenWritable(); whenWritable !== undefined; whenWritable = call.whenWritable())
        await whenWritable
      if (call.stream) call.part(attributes, value)
      else if (replies.push(value) > 1) {
        throw new MeshError(
          'ERR_UNSUPPORTED',
          `${call.message.type} replies with a stream. Use stream() instead of request().`
        )
      }
    }
  }
  for await (const chunk of response.chunks()) await take(reader.push(chunk))
  await take(reader.end())
  if (call.stream) call.end()
  else call.reply(attributes, replies[0])
}

async function* framed(values: AsyncIterable<unknown>): AsyncGenerator<readonly Uint8Array[], void> {
  for await (const value of values) yield FRAMES.write(value)
}

/** Removes the placeholder instance id, which has no meaning to the remote node. */
function addressed(message: Message): Message {
  const { instance, ...routing } = message.routing ?? {}
  if (instance !== FOREIGN_INSTANCE) return message
  return { ...(attributesOf(message) as unknown as Message), routing }
}

/** Disables retries on the remote node. The original sender retries. */
function triedOnce(message: Message): Message {
  const attributes = attributesOf(addressed(message)) as unknown as Message
  const { guarantee } = attributes
  if (guarantee === undefined) return attributes
  const { retryDelay: _, maxRetryDelay: __, retryFor: ___, ...requested } = requestedGuarantee(guarantee)
  return { ...attributes, guarantee: { ...requested, maxRetries: 0 } }
}

/** Without `prefer: wait`, the peer would take the default timeout of the guarantee for a limit on the whole stream. */
function untimed(message: Message): Message {
  const attributes = attributesOf(addressed(message)) as unknown as Message
  if (attributes.guarantee === undefined) return attributes
  const { timeout: _, ...guarantee } = attributes.guarantee
  return { ...attributes, guarantee }
}

function withoutData(message: Message): Message {
  return { ...untimed(message), data: undefined, datacontenttype: undefined }
}

/** Messages from outside are never forwarded out again, because they could loop between two meshes. */
function refuseReturn({ routing }: Message, target: string): void {
  if ((routing?.hops ?? 0) > 0) throw new MeshError('ERR_NO_RESPONDERS', `no agent named ${target} is in this mesh`)
}

/** A response without an event comes from an intermediary such as a proxy. */
function replyIn({ headers, status }: HttpResponse, body: Uint8Array, now: number, limit: DecodeLimit): Message {
  let cause: unknown
  try {
    const [reply] = fromHttp(headers as Record<string, string>, body, now, limit)
    if (reply !== undefined) return reply
  } catch (error) {
    if (isTooLarge(error)) throw error
    cause = error
  }
  throw new MeshError('ERR_HTTP', `the peer answered with status ${status} and no event`, {
    cause,
    details: { status }
  })
}

function replyAttributes({ source, type, subject, datacontenttype, dataschema }: Message): AttributeSet {
  return { source, type, subject, datacontenttype, dataschema }
}

function pathOf(kind: 'messages' | 'requests' | 'streams', agent: string): string {
  return `/agents/${encodeURIComponent(agent)}/${kind}`
}
