import type { EventEmitter } from 'node:events'
import { type ClientHttp2Session, connect, type IncomingHttpHeaders, type OutgoingHttpHeaders } from 'node:http2'
import type { Http2Options } from '../../src/gateways/http2/config.ts'
import { createNode, type Node, type NodeOptions } from '../../src/index.ts'
import { type Authority, authority, LOOPBACK } from './certificates.ts'

/** Starts a node that serves HTTP/2 on loopback with a certificate signed by `trust.ca`. */
export async function http2Node(
  options: Http2Options = {},
  more: NodeOptions = {},
  transports: NodeOptions['transports'] = {}
): Promise<{ node: Node; url: string; trust: Authority }> {
  const trust = await authority()
  const own = await trust.issue(LOOPBACK)
  const node = await createNode({
    ...more,
    transports: { ...transports, http2: { listen: '127.0.0.1:0', ...own, ...options } }
  })
  return { node, url: node.endpoints[0]!, trust }
}

/** Attributes that every event must have, in the binary mode. */
export const EVENT = { 'ce-specversion': '1.0', 'ce-id': '1', 'ce-source': '/tests', 'ce-type': 'test' }

/** Resolves when the stream or session ends for any reason. */
export function over(emitter: EventEmitter): Promise<unknown> {
  return new Promise((resolve) => emitter.once('close', resolve))
}

export interface Answer {
  status: number
  headers: IncomingHttpHeaders
  body: string
}

export class Client implements Disposable {
  readonly session: ClientHttp2Session

  constructor(url: string, ca: string, more: object = {}) {
    this.session = connect(url, { ca, ...more })
    this.session.on('error', () => {})
  }

  ask(headers: OutgoingHttpHeaders, body: string | Uint8Array = ''): Promise<Answer> {
    const stream = this.session.request(headers)
    const { promise, resolve, reject } = Promise.withResolvers<Answer>()
    let answered: IncomingHttpHeaders = {}
    const chunks: Buffer[] = []
    stream.on('response', (headers) => (answered = headers))
    stream.on('data', (chunk: Buffer) => chunks.push(chunk))
    stream.on('error', reject)
    stream.on('close', () => {
      const status = answered[':status']
      if (status === undefined) reject(new Error('there was no response'))
      else resolve({ status: Number(status), headers: answered, body: Buffer.concat(chunks).toString() })
    })
    if (headers[':method'] === 'POST') stream.end(body)
    return promise
  }

  post(path: string, headers: OutgoingHttpHeaders, body: string | Uint8Array = ''): Promise<Answer> {
    return this.ask({ ':method': 'POST', ':path': path, ...headers }, body)
  }

  get(path: string, headers: OutgoingHttpHeaders = {}): Promise<Answer> {
    return this.ask({ ':path': path, ...headers })
  }

  [Symbol.dispose](): void {
    this.session.destroy()
  }
}
