import { createSocket, type Socket } from 'node:dgram'
import { once } from 'node:events'
import type { Connection, Listener, PeerId, Transport } from '@libp2p/interface'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { transportOf } from '../transports.ts'
import type { NatComponents } from './components.ts'
import { hostOf, type Sighting } from './sightings.ts'

/** Too short to be a packet of QUIC: whom it reaches drops it. */
const KNOCK = Uint8Array.of(0)

/**
 * A UDP port at which one peer is let in by this host's router. The QUIC library neither sends from the port that it listens
 * on nor listens on the one that it dials from, so a plain socket sends from a port first, which the router takes for a
 * question, and then leaves that port to QUIC. It is found where the router keeps port numbers, as most do.
 */
export class Door {
  /** As the peer is to dial it. */
  readonly address: Multiaddr
  readonly #components: NatComponents
  readonly #transport: Transport
  readonly #socket: Socket
  readonly #port: number
  #listener: Listener | undefined
  #guest: Connection | undefined

  private constructor(components: NatComponents, transport: Transport, socket: Socket, host: string) {
    this.#components = components
    this.#transport = transport
    this.#socket = socket
    this.#port = socket.address().port
    this.address = multiaddr(`/ip4/${host}/udp/${this.#port}/quic-v1`)
  }

  /** Undefined where this host speaks no QUIC, or nobody has told what its router is called outside. */
  static async create(components: NatComponents, sighting: Sighting | undefined): Promise<Door | undefined> {
    const transport = components.transportManager.getTransports().find((one) => one[Symbol.toStringTag] === 'quic')
    if (transport === undefined || sighting?.address.getComponents()[0]?.name !== 'ip4') return undefined
    const socket = createSocket('udp4')
    socket.bind({ exclusive: true })
    await once(socket, 'listening')
    return new Door(components, transport, socket, hostOf(sighting.address))
  }

  /** For whoever comes from one of these addresses; stays shut where there is none. */
  async open(guests: readonly Multiaddr[]): Promise<void> {
    if (guests.length === 0) return
    for (const guest of guests) {
      const [host, udp] = guest.getComponents()
      await new Promise((resolve) => this.#socket.send(KNOCK, Number(udp?.value), host?.value, resolve))
    }
    await new Promise<void>((resolve) => this.#socket.close(resolve))
    this.#listener = this.#transport.createListener({ upgrader: this.#components.upgrader })
    await this.#listener.listen(multiaddr(`/ip4/0.0.0.0/udp/${this.#port}/quic-v1`))
  }

  /** Resolves when the peer has come in by QUIC. */
  async entered(peer: PeerId, signal: AbortSignal): Promise<void> {
    const { events } = this.#components
    await new Promise<void>((resolve, reject) => {
      const opened = ({ detail }: CustomEvent<Connection>): void => {
        const transport = transportOf(detail.remoteAddr.toString())
        if (!detail.remotePeer.equals(peer) || detail.direction !== 'inbound' || transport !== 'quic') return
        this.#guest = detail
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

  /** To others; the port is given up when the guest has gone. */
  close(): void {
    const shut = (): void => void this.#listener?.close()
    if (this.#listener === undefined) this.#socket.close()
    else if (this.#guest?.status !== 'open') shut()
    else this.#guest.addEventListener('close', shut, { once: true })
  }
}
