/** Registers with epmd, and accepts and dials connections to Erlang nodes. */

import { hash } from 'node:crypto'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import { LOCAL_FLAGS } from '../../../protocols/distributed-erlang/constants.ts'
import type { Identity } from '../../../protocols/distributed-erlang/messages.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Clock, RandomSource } from '../../base/ports.ts'
import { DialBackoff } from '../../links/dial-backoff.ts'
import { gatedConnect } from '../../system/gated-connect.ts'
import type { TlsCertificates } from '../../system/tls/certificates.ts'
import { type ListenOptions, listen } from '../listen.ts'
import { Handshake } from './core/handshake.ts'
import { performHandshake, SETUP_TIMEOUT_MS } from './handshake.ts'
import type { PortMapper } from './port-mapper.ts'
import { certificateCoversNode, secureServer, secureSocket } from './tls.ts'

/** Four times the per-address connection limit, so that one silent address cannot take every handshake slot. */
const MAX_HANDSHAKES = 1_024
/** Delay before registering again after losing epmd. */
const REGISTER_RETRY_MS = 2_000

export interface DistributionOptions extends ListenOptions {
  /** `name@host` */
  name: string
  cookie: string
  /** Must be started. Undefined means plain TCP, as is Erlang's default. */
  tls: TlsCertificates | undefined
  mapper: PortMapper
  clock: Clock
  rng: RandomSource
  /** Receives an authenticated socket, which replaces any earlier connection to that node. */
  adopt: (socket: Socket, peer: Identity, rest: Buffer) => void
  connected: (node: string) => boolean
  /** Called when an inbound connection is rejected. */
  refused: (address: string, error: MeshError) => void
}

export class Distribution {
  /** The number that epmd assigns to this incarnation of the node, or 0 until then. */
  creation = 0
  readonly #options: DistributionOptions
  readonly #backOff: DialBackoff
  readonly #dialling = new Map<string, Promise<void>>()
  readonly #handshaking = new Set<Socket>()
  #server: Server | undefined
  #registration: Socket | undefined
  #stopped = false

  constructor(options: DistributionOptions) {
    this.#options = options
    this.#backOff = new DialBackoff(options.clock, options.rng)
  }

  /** Resolves once the node is registered with epmd. Rejects with `ERR_LISTEN`. */
  async start(): Promise<void> {
    const { tls, port, refused } = this.#options
    const accept = (socket: Socket): void => void this.#accept(socket)
    const server =
      tls === undefined
        ? createServer(accept)
        : secureServer(tls, { handshakeTimeout: SETUP_TIMEOUT_MS }, accept, refused)
    this.#server = server
    await listen(server, this.#options).catch((cause: unknown) => {
      throw new MeshError('ERR_LISTEN', `cannot listen for Erlang nodes on port ${port}`, { cause })
    })
    server.unref()
    await this.#register()
  }

  /** Registers with epmd, and again whenever epmd restarts. */
  async #register(): Promise<void> {
    const { mapper, name, clock } = this.#options
    const { port } = this.#server!.address() as AddressInfo
    const { creation, socket } = await mapper.register({ name: name.split('@')[0]!, port })
    this.creation ||= creation
    this.#registration = socket
    const again = (): void => {
      if (!this.#stopped) clock.after(REGISTER_RETRY_MS, () => void this.#register().catch(again))
    }
    socket.once('close', again)
    if (this.#stopped) socket.destroy()
  }

  async #accept(socket: Socket): Promise<void> {
    const { refused } = this.#options
    const address = socket.remoteAddress ?? ''
    // The handshake needs the creation number that epmd assigns.
    if (this.#stopped || this.creation === 0 || this.#handshaking.size >= MAX_HANDSHAKES) {
      socket.destroy()
      return
    }
    try {
      await this.#handshake(socket, undefined)
    } catch (error) {
      refused(address, error as MeshError)
    }
  }

  async #handshake(socket: Socket, dialled: string | undefined): Promise<void> {
    const { name, rng, cookie, connected, adopt } = this.#options
    this.#handshaking.add(socket)
    try {
      const handshake = new Handshake({
        self: { node: name, flags: LOCAL_FLAGS, creation: this.creation },
        dialled,
        challenge: Buffer.from(rng.bytes(4)).readUInt32BE(),
        digest: (challenge) => hash('md5', `${cookie}${challenge}`, 'buffer'),
        connectionState: (node) => ({ connected: connected(node), dialling: this.#dialling.has(node) })
      })
      const { peer, rest } = await performHandshake(socket.setNoDelay(), handshake)
      const isOther = dialled === undefined && !certificateCoversNode(socket, peer.node)
      if (this.#stopped || isOther) socket.destroy()
      if (isOther) throw new MeshError('ERR_UNTRUSTED', `${peer.node} presented a certificate for another host`)
      if (!this.#stopped) adopt(socket, peer, rest)
    } finally {
      this.#handshaking.delete(socket)
    }
  }

  /**
   * Resolves once connected in either direction. Rejects with `ERR_PEER_UNREACHABLE`, `ERR_UNTRUSTED` or
   * `ERR_PROTOCOL`.
   */
  dial(node: string): Promise<void> {
    const known = this.#dialling.get(node)
    if (known !== undefined) return known
    const dialling = this.#dial(node).finally(() => this.#dialling.delete(node))
    this.#dialling.set(node, dialling)
    return dialling
  }

  async #dial(node: string): Promise<void> {
    await this.#backOff.wait(node)
    try {
      const [name, host] = node.split('@') as [string, string]
      const port = await this.#options.mapper.port(host, name, this.#options.gate)
      if (port === undefined) throw new MeshError('ERR_PEER_UNREACHABLE', `${host} has no Erlang node ${name}`)
      await this.#handshake(await this.#connect(host, port), node)
      this.#backOff.open(node)
    } catch (error) {
      // Both sides dialled at once, and the peer's connection won.
      if (this.#options.connected(node)) return
      this.#backOff.failed(node)
      throw error
    }
  }

  async #connect(host: string, port: number): Promise<Socket> {
    const { tls, gate } = this.#options
    const socket = gatedConnect(gate, { host, port }, (target) =>
      tls === undefined ? connect(target) : secureSocket(tls, target)
    )
    try {
      const signal = AbortSignal.timeout(SETUP_TIMEOUT_MS)
      await once(socket, tls === undefined ? 'connect' : 'secureConnect', { signal })
      if (socket instanceof TLSSocket && tls?.admit(socket) === false) throw new Error('its certificate is revoked')
      return socket
    } catch (cause) {
      socket.destroy()
      if (cause instanceof MeshError) throw cause
      throw new MeshError('ERR_PEER_UNREACHABLE', `Cannot connect to the Erlang node at ${host}:${port}`, { cause })
    }
  }

  stop(): void {
    this.#stopped = true
    this.#registration?.destroy()
    this.#server?.close()
    for (const socket of this.#handshaking) socket.destroy()
  }
}
