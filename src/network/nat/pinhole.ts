/** Opens a UDP port through the local NAT for one peer's QUIC connection. */

import { createSocket, type Socket } from 'node:dgram'
import { once } from 'node:events'
import type { Connection, Listener, PeerId, Transport } from '@libp2p/interface'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { transportOf } from '../dialing/transports.ts'
import type { NatComponents } from './components.ts'
import { hostOf, type ObservedAddress } from './observed-addresses.ts'

/** Too short to be a QUIC packet, so the receiver drops it. */
const PUNCH_PACKET = Uint8Array.of(0)

/**
 * The QUIC library cannot dial and listen on the same port. A plain socket therefore sends first to create the NAT
 * mapping, then hands its port to a QUIC listener. This requires a NAT that preserves port numbers, as most do.
 */
export class Pinhole {
  /** The public address for the peer to dial. */
  readonly address: Multiaddr
  readonly #components: NatComponents
  readonly #transport: Transport
  readonly #socket: Socket
  readonly #port: number
  #listener: Listener | undefined
  #connection: Connection | undefined

  private constructor(components: NatComponents, transport: Transport, socket: Socket, host: string) {
    this.#components = components
    this.#transport = transport
    this.#socket = socket
    this.#port = socket.address().port
    this.address = multiaddr(`/ip4/${host}/udp/${this.#port}/quic-v1`)
  }

  /** Returns undefined if QUIC is off or no public IPv4 address has been observed. */
  static async create(components: NatComponents, sighting: ObservedAddress | undefined): Promise<Pinhole | undefined> {
    const transport = components.transportManager.getTransports().find((one) => one[Symbol.toStringTag] === 'quic')
    if (transport === undefined || sighting?.address.getComponents()[0]?.name !== 'ip4') return undefined
    const socket = createSocket('udp4')
    socket.bind({ exclusive: true })
    await once(socket, 'listening')
    return new Pinhole(components, transport, socket, hostOf(sighting.address))
  }

  /** Creates a NAT mapping towards each address and starts listening. Does nothing for an empty list. */
  async open(remotes: readonly Multiaddr[]): Promise<void> {
    if (remotes.length === 0) return
    for (const remote of remotes) {
      const [host, udp] = remote.getComponents()
      await new Promise((resolve) => this.#socket.send(PUNCH_PACKET, Number(udp?.value), host?.value, resolve))
    }
    await new Promise<void>((resolve) => this.#socket.close(resolve))
    this.#listener = this.#transport.createListener({ upgrader: this.#components.upgrader })
    await this.#listener.listen(multiaddr(`/ip4/0.0.0.0/udp/${this.#port}/quic-v1`))
  }

  /** Resolves when the peer has connected over QUIC. */
  async entered(peer: PeerId, signal: AbortSignal): Promise<void> {
    const { events } = this.#components
    await new Promise<void>((resolve, reject) => {
      const opened = ({ detail }: CustomEvent<Connection>): void => {
        const transport = transportOf(detail.remoteAddr.toString())
        if (!detail.remotePeer.equals(peer) || detail.direction !== 'inbound' || transport !== 'quic') return
        this.#connection = detail
        resolve()
      }
      events.addEventListener('connection:open', opened)
      signal.addEventListener(
        'abort',
        () => {
          events.removeEventListener('connection:open', opened)
          reject(signal.reason)
        },
        { once: true }
      )
    })
  }

  /** Releases the port, waiting for the peer's connection to close if there is one. */
  close(): void {
    const shut = (): void => void this.#listener?.close()
    if (this.#listener === undefined) this.#socket.close()
    else if (this.#connection?.status !== 'open') shut()
    else this.#connection.addEventListener('close', shut, { once: true })
  }
}
