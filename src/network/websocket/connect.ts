/** Opens a WebSocket step by step: TCP, the proxy's tunnel, TLS and the HTTP upgrade. Each step explains its failure. */

import { once } from 'node:events'
import { type IncomingMessage, request, STATUS_CODES } from 'node:http'
import { connect, isIP, type Socket } from 'node:net'
import tls from 'node:tls'
import { WebSocket } from 'ws'
import { DialFailure, textOf } from '../errors.ts'
import { authorityOf, type Endpoint, endpointOf, type WebSocketTarget } from './address.ts'
import type { HttpProxy } from './proxy-settings.ts'

/** Several times the largest write of Noise. A message is buffered whole, even before the sender is authenticated. */
export const MAX_MESSAGE_BYTES = 2 ** 20
/** Time for each IP address of a proxy's name. Node's default is below the round trip of a slow link. */
const FAMILY_TIMEOUT_MS = 1_000

export interface ConnectOptions {
  readonly proxy: HttpProxy | undefined
  /** The address to connect to, if the target has a name and no proxy. */
  readonly ip: string | undefined
  /** Time for the first hop to accept the TCP connection, in ms. Only `signal` limits the later steps. */
  readonly timeout: number
  readonly signal: AbortSignal
}

export interface OpenWebSocket {
  readonly websocket: WebSocket
  readonly socket: Socket
}

/** Resolves with a paused WebSocket, or rejects with a `DialFailure`. */
export async function openWebSocket(target: WebSocketTarget, options: ConnectOptions): Promise<OpenWebSocket> {
  const { proxy, ip = target.host, timeout, signal } = options
  signal.throwIfAborted()
  const { host, port } = proxy ?? { host: ip, port: target.port }
  const raw = connect({ host, port, noDelay: true, autoSelectFamilyAttemptTimeout: FAMILY_TIMEOUT_MS })
  let socket = raw.on('error', () => {})
  let party = proxy === undefined ? target.url.href : `the proxy ${authorityOf(proxy)} in ${proxy.variable}`
  try {
    await connected(socket, timeout, signal)
    if (proxy !== undefined) {
      if (proxy.secure) socket = await startTls(socket, proxy.host, signal)
      await openTunnel(socket, target, proxy, signal)
      party = `${target.url} (through ${party})`
    }
    if (target.secure) socket = await startTls(socket, endpointOf(target.url).host, signal)
    return { websocket: await upgrade(socket, target.url, signal), socket }
  } catch (error) {
    socket.destroy()
    raw.destroy()
    throw new DialFailure(`${party} ${signal.aborted ? 'did not answer in time' : explain(error)}`)
  }
}

async function connected(socket: Socket, timeout: number, signal: AbortSignal): Promise<void> {
  const giveUp = (): void => {
    if (socket.connecting) socket.destroy(new DialFailure(`did not accept a connection within ${timeout} ms`))
  }
  let timer: NodeJS.Timeout | undefined
  // The lookup of a proxy's name does not count.
  socket.once('connectionAttempt', () => {
    // After a stall, timers fire before sockets are polled, so the answer may be waiting.
    timer = setTimeout(() => setImmediate(giveUp), timeout)
  })
  await once(socket, 'connect', { signal }).finally(() => clearTimeout(timer))
}

async function openTunnel(socket: Socket, target: Endpoint, proxy: HttpProxy, signal: AbortSignal): Promise<void> {
  const path = authorityOf(target)
  const headers = { Host: path, ...(proxy.authorization && { 'Proxy-Authorization': proxy.authorization }) }
  const asking = request({ method: 'CONNECT', path, headers, createConnection: () => socket }).on('error', () => {})
  const [{ statusCode = 0 }] = (await once(asking.end(), 'connect', { signal })) as [IncomingMessage]
  if (statusCode >= 200 && statusCode < 300) return
  let advice = 'allow that host and port on the proxy, or list the host in NO_PROXY'
  if (statusCode >= 500) advice = 'check that the proxy can reach it'
  if (statusCode === 401 || statusCode === 407) {
    advice = proxy.authorization ? 'check the user and password' : 'give it as http://user:password@host:port'
  }
  throw new DialFailure(`answered ${statusOf(statusCode)} for ${path}; ${advice}`)
}

async function startTls(socket: Socket, host: string, signal: AbortSignal): Promise<Socket> {
  const name = isIP(host) === 0 && { servername: host.replace(/\.$/, '') }
  const secured = tls.connect({ socket, host, ...name, ALPNProtocols: ['http/1.1'] }).on('error', () => {})
  try {
    await once(secured, 'secureConnect', { signal })
    return secured
  } catch (error) {
    secured.destroy()
    if (!secured.authorizationError) throw error
    const isUntrusted = /SELF_SIGNED|UNABLE_TO/.test(String(secured.authorizationError))
    const advice = isUntrusted ? '; to trust a private authority, name its file in NODE_EXTRA_CA_CERTS' : ''
    throw new DialFailure(`has an invalid TLS certificate (${textOf(error).split(';')[0]})${advice}`)
  }
}

async function upgrade(socket: Socket, url: URL, signal: AbortSignal): Promise<WebSocket> {
  const websocket = new WebSocket(url, {
    createConnection: () => socket,
    // Some web application firewalls reject requests without this header.
    headers: { 'User-Agent': 'phoenix-mesh' },
    maxPayload: MAX_MESSAGE_BYTES,
    perMessageDeflate: false
  })
  websocket.on('error', () => {})
  websocket.once('unexpected-response', (_, response) => {
    websocket.emit('error', new DialFailure(`answered ${statusOf(response.statusCode)}; ${adviceOn(response, url)}`))
  })
  // In a private network the server sends first, and its message would be emitted before the caller can listen.
  websocket.once('open', () => websocket.pause())
  await once(websocket, 'open', { signal })
  return websocket
}

/** Redirects are not followed, because the connection rules were checked for this host only. */
function adviceOn({ statusCode = 0, headers }: IncomingMessage, url: URL): string {
  const next = headers.location === undefined ? null : URL.parse(headers.location, url.href)
  if (next !== null) return `it redirects to ${next.origin.replace(/^http/, 'ws')}${next.pathname.slice(0, 200)}`
  if (statusCode >= 500) return 'check that the node behind the reverse proxy is running and listens on ws://'
  if (statusCode === 426) return 'the reverse proxy must use HTTP/1.1 and pass on the Upgrade and Connection headers'
  if (statusCode === 401 || statusCode === 403) return "check the reverse proxy's access rules"
  return 'check that the scheme, host name and path lead to the node'
}

function statusOf(code = 0): string {
  return `${code} ${STATUS_CODES[code] ?? ''}`.trim()
}

function explain(error: unknown): string {
  if (error instanceof DialFailure) return error.message
  const { code = '' } = error as NodeJS.ErrnoException
  if (code === 'ECONNREFUSED') return 'refused the connection'
  if (code === 'ENOTFOUND' || code === 'EAI_AGAIN') return 'has a name that does not resolve'
  if (code === 'ECONNRESET') return 'closed the connection; check the scheme, the port and its access rules'
  if (code.startsWith('ERR_SSL')) return `failed the TLS handshake (${code}); check the scheme and the port`
  return `cannot be reached (${textOf(error)})`
}
