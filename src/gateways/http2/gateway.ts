/** The HTTP gateway: serves external clients and connects to the agents of remote meshes. */

import { USER_AGENT } from '../../../protocols/http2/constants.ts'
import type { RandomSource } from '../../base/ports.ts'
import { TlsCertificates } from '../../system/tls/certificates.ts'
import type { Credentials } from '../../system/tls/credentials.ts'
import type { Gateway, GatewayComponents } from '../gateway.ts'
import type { ListenOptions } from '../listen.ts'
import { RefusalReporter } from '../refusal-reporter.ts'
import { Http2Peer } from './client/peer.ts'
import { type Http2Config, hasCredentials } from './config.ts'
import { HttpHandler } from './http-handler.ts'
import { HttpServer } from './listener/server.ts'
import type { HttpMount } from './mount.ts'
import type { ProtectedResource } from './oauth/protected-resource.ts'
import { PublicUrl } from './public-url.ts'
import { RemoteHostMonitor } from './remote-host-monitor.ts'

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
  mounts: readonly HttpMount[]
}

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

  async start(components: GatewayComponents): Promise<void> {
    const { config, messageBytes: maxBytes, handshakeTimeout, rng } = this.#options
    const { clock, emit, gate, hosts, decoding: limit } = components
    const watch = async (at: string, { cert, key, ca, crl }: Credentials): Promise<TlsCertificates> => {
      const certificates = new TlsCertificates({ cert, key, ca, crl }, at, clock, emit, components.revocations)
      this.#certificates.push(certificates)
      await certificates.start()
      return certificates
    }
    const own = await watch('transports.http2', config)
    const monitors: RemoteHostMonitor[] = []
    for (const [origin, options] of Object.entries(config.peers)) {
      // Peers inherit the server's credentials. The revocation list is not inherited if a peer has its own `ca`.
      const { cert, key, ca, crl } = { ...config, ...(options.ca !== undefined && { crl: undefined }), ...options }
      const isOwn = cert === config.cert && key === config.key && ca === config.ca && crl === config.crl
      const certificates = isOwn ? own : await watch(`transports.http2.peers.${origin}`, { cert, key, ca, crl })
      const { token, agents, region, zone } = options
      const headers = { 'user-agent': USER_AGENT, ...(token !== undefined && { authorization: `Bearer ${token}` }) }
      const peer = new Http2Peer({ origin, certificates, headers, handshakeTimeout, gate }, clock, rng)
      monitors.push(new RemoteHostMonitor({ peer, origin, agents, region, zone, clock, rng, hosts, maxBytes, limit }))
    }
    if (config.listen !== undefined) await this.#serve(components, config.listen, own)
    this.#monitors = monitors
    for (const monitor of monitors) monitor.start()
  }

  async #serve(
    components: GatewayComponents,
    address: Omit<ListenOptions, 'gate'>,
    own: TlsCertificates
  ): Promise<void> {
    const { config, messageBytes: maxBytes, handshakeTimeout, mounts } = this.#options
    const { clock, gate, decoding } = components
    const refusals = new RefusalReporter(components, 'http2')
    const shared = { publicUrl: new PublicUrl(config), mounts, refusals }
    let oauth: ProtectedResource | undefined
    if (config.oauth !== undefined) {
      const { ProtectedResource } = await import('./oauth/protected-resource.ts')
      oauth = new ProtectedResource(components, { ...shared, config: config.oauth })
    }
    const names = config.mutual || config.ca !== undefined ? await import('../../system/tls/names.ts') : undefined
    this.#refusals = refusals
    this.#handler = new HttpHandler(components, { ...shared, config, maxBytes, oauth })
    this.#server = new HttpServer(
      {
        ...config,
        ...address,
        certificates: config.cert === undefined ? undefined : own,
        gate,
        handshakeTimeout,
        decoding,
        heldBytes: MAX_BUFFERED_BODIES * maxBytes,
        certifiedName: names?.certifiedName,
        anonymous: hasCredentials(config) ? undefined : 'anonymous'
      },
      { asked: this.#handler.asked, refused: (client, error) => refusals.note(client, error) },
      clock
    )
    for (const mount of mounts) await mount.start?.(components)
    await this.#server.start()
  }

  get busy(): boolean {
    return this.#handler?.busy === true
  }

  get abandoned(): number {
    return this.#options.mounts.reduce((sum, { abandoned = 0 }) => sum + abandoned, 0)
  }

  async drain(): Promise<void> {
    this.#server?.drain()
    await Promise.all([this.#handler?.drain(), ...this.#options.mounts.map((mount) => mount.drain?.())])
  }

  handOver(): Promise<void> | undefined {
    return this.#handler?.handOver()
  }

  async stop(): Promise<void> {
    for (const monitor of this.#monitors) monitor.stop()
    await Promise.allSettled(this.#options.mounts.map(async (mount) => mount.stop?.()))
    this.#handler?.stop()
    await this.#server?.stop(STOP_GRACE_MS)
    for (const certificates of this.#certificates) certificates.stop()
    this.#refusals?.stop()
  }
}
