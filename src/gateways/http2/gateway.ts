/** The HTTP gateway: serves external clients and connects to the agents of remote meshes. */

import { USER_AGENT } from '../../../protocols/http2/constants.ts'
import type { RandomSource } from '../../base/ports.ts'
import { TlsCertificates } from '../../system/tls/certificates.ts'
import type { Credentials } from '../../system/tls/credentials.ts'
import type { Gateway, GatewayComponents } from '../gateway.ts'
import { RefusalReporter } from '../refusal-reporter.ts'
import { Http2Peer } from './client/peer.ts'
import { type Http2Config, hasCredentials } from './config.ts'
import { HttpHandler } from './http-handler.ts'
import type { HttpMount } from './mount.ts'
import type { ProtectedResource } from './oauth/protected-resource.ts'
import { PublicUrl } from './public-url.ts'
import { RemoteHostMonitor } from './remote-host-monitor.ts'
import { HttpServer } from './server.ts'

/** Time that requests in flight get to finish when the node stops. */
const STOP_GRACE_MS = 1_000
/** Memory budget for buffered bodies, in multiples of the maximum message size. */
const MAX_BUFFERED_BODIES = 16

export interface Http2GatewayOptions {
  config: Http2Config
  /** Maximum payload size. */
  messageBytes: number
  handshakeTimeout: number
  rng: RandomSource
  /** Handlers of other protocols that share the listener. */
  mounts?: readonly HttpMount[] | undefined
}

type Http2PeerConfig = Http2Config['peers'][string]

export class Http2Gateway implements Gateway {
  readonly #options: Http2GatewayOptions
  #server: HttpServer | undefined
  #handler: HttpHandler | undefined
  #refusals: RefusalReporter | undefined
  #monitors: readonly RemoteHostMonitor[] = []
  readonly #certificates: TlsCertificates[] = []

  constructor(options: Http2GatewayOptions) {
    this.#options = options
  }

  get endpoint(): string | undefined {
    return this.#server?.url
  }

  async start(nodeComponents: GatewayComponents): Promise<void> {
    const { config } = this.#options
    const own = await this.#watchCertificates(nodeComponents, 'transports.http2', config)
    const outside: RemoteHostMonitor[] = []
    for (const [origin, options] of Object.entries(config.peers)) {
      // Peers inherit the server's credentials. The revocation list is not inherited if a peer has its own `ca`.
      const { cert, key, ca, crl } = { ...config, ...(options.ca !== undefined && { crl: undefined }), ...options }
      const isOwn = cert === config.cert && key === config.key && ca === config.ca && crl === config.crl
      const at = `transports.http2.peers.${origin}`
      const certificates = isOwn ? own : await this.#watchCertificates(nodeComponents, at, { cert, key, ca, crl })
      outside.push(this.#follow(nodeComponents, origin, options, certificates))
    }
    if (config.listen !== undefined) await this.#serve(nodeComponents, config.listen, own)
    this.#monitors = outside
    for (const each of outside) each.start()
  }

  async #watchCertificates(
    nodeComponents: GatewayComponents,
    at: string,
    { cert, key, ca, crl }: Credentials
  ): Promise<TlsCertificates> {
    const certificates = new TlsCertificates({ cert, key, ca, crl }, at, nodeComponents.clock, nodeComponents.emit)
    this.#certificates.push(certificates)
    await certificates.start()
    return certificates
  }

  #follow(
    nodeComponents: GatewayComponents,
    origin: string,
    { agents, region, zone, token }: Http2PeerConfig,
    certificates: TlsCertificates
  ): RemoteHostMonitor {
    const { messageBytes: maxBytes, handshakeTimeout, rng } = this.#options
    const { clock, gate } = nodeComponents
    const headers = { 'user-agent': USER_AGENT, ...(token !== undefined && { authorization: `Bearer ${token}` }) }
    const peer = new Http2Peer({ origin, certificates, headers, handshakeTimeout, gate }, clock, rng)
    const random = (): number => rng.random()
    return new RemoteHostMonitor({
      peer,
      origin,
      region,
      zone,
      clock,
      maxBytes,
      limit: nodeComponents.decoding,
      agents,
      nodeComponents,
      random
    })
  }

  async #serve(
    nodeComponents: GatewayComponents,
    { host, port }: { host: string; port: number },
    certificates: TlsCertificates
  ): Promise<void> {
    const { config, messageBytes, handshakeTimeout, mounts = [] } = this.#options
    const open = !hasCredentials(config)
    const refusals = new RefusalReporter(nodeComponents, 'http2')
    const plain = config.cert === undefined
    const loopbackOnly = plain && !config.cleartext
    const workers = config.workers ?? (open && plain ? { anonymous: ['*'] } : {})
    const publicUrl = new PublicUrl(config)
    let oauth: ProtectedResource | undefined
    if (config.oauth !== undefined) {
      const { ProtectedResource } = await import('./oauth/protected-resource.ts')
      oauth = new ProtectedResource(nodeComponents, { config: config.oauth, publicUrl, mounts, refusals })
    }
    const names = config.mutual || config.ca !== undefined ? await import('../../system/tls/names.ts') : undefined
    const handler = new HttpHandler(nodeComponents, refusals, {
      maxBytes: messageBytes,
      loopbackOnly,
      publicUrl,
      origins: config.origins ?? [],
      replicatesIds: config.idempotency === 'replicated',
      oauth,
      mounts,
      authenticated: !open,
      workers
    })
    this.#handler = handler
    this.#refusals = refusals
    const server = new HttpServer(
      {
        ...config,
        certificates: plain ? undefined : certificates,
        gate: nodeComponents.gate,
        host,
        port,
        handshakeTimeout,
        decoding: nodeComponents.decoding,
        heldBytes: MAX_BUFFERED_BODIES * messageBytes,
        certifiedName: names?.certifiedName,
        anonymous: open ? 'anonymous' : undefined
      },
      {
        asked: handler.asked,
        refused: (address, error) => refusals.note(address, error)
      },
      nodeComponents.clock
    )
    this.#server = server
    for (const mount of mounts) await mount.start?.(nodeComponents)
    await server.start()
  }

  get busy(): boolean {
    return this.#handler?.busy === true
  }

  async drain(): Promise<void> {
    this.#server?.drain()
    await Promise.all([this.#handler?.drain(), ...(this.#options.mounts ?? []).map((mount) => mount.drain?.())])
  }

  async stop(): Promise<void> {
    for (const outside of this.#monitors) outside.stop()
    await Promise.allSettled((this.#options.mounts ?? []).map(async (mount) => mount.stop?.()))
    this.#handler?.stop()
    await this.#server?.stop(STOP_GRACE_MS)
    for (const certificates of this.#certificates) certificates.stop()
    this.#refusals?.stop()
  }
}
