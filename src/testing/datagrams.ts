/** Simulated UDP sockets with loss, duplication and reordering. */

import { MAX_BYTES } from '../../protocols/datagram/constants.ts'
import type { Endpoint } from '../../protocols/datagram/messages.ts'
import type { DatagramSocket, Datagrams } from '../base/ports.ts'
import type { SimulatedHost } from './host.ts'
import type { Medium } from './medium.ts'

/** The most recently bound socket for each address and port. */
export type Sockets = Map<string, SimulatedSocket>

/** A host's label is its address. Each datagram has its own delay, so datagrams can be reordered. */
export class SimulatedDatagrams implements Datagrams {
  readonly #host: SimulatedHost
  readonly #medium: Medium
  readonly #sockets: Sockets

  constructor(host: SimulatedHost, medium: Medium, sockets: Sockets) {
    this.#host = host
    this.#medium = medium
    this.#sockets = sockets
  }

  async bind({ port }: Endpoint): Promise<DatagramSocket> {
    const socket = new SimulatedSocket(this.#host, { address: this.#host.label, port }, this.#medium, this.#sockets)
    this.#sockets.set(keyOf(socket.local), socket)
    return socket
  }
}

class SimulatedSocket implements DatagramSocket {
  readonly local: Endpoint
  readonly largest = MAX_BYTES
  onDatagram: (bytes: Buffer, from: Endpoint) => void = () => {}
  readonly #host: SimulatedHost
  readonly #medium: Medium
  readonly #sockets: Sockets

  constructor(host: SimulatedHost, local: Endpoint, medium: Medium, sockets: Sockets) {
    this.#host = host
    this.local = local
    this.#medium = medium
    this.#sockets = sockets
  }

  send(bytes: Uint8Array, to: Endpoint): void {
    const medium = this.#medium
    const { label } = this.#host
    if (!this.#host.online) return
    const copies = medium.doubles() ? 2 : 1
    for (let i = 0; i < copies; i++) {
      if (medium.loses(label, to.address) || bytes.length > MAX_BYTES)
        medium.trace.add(medium.time.now, label, to.address, 'lost', 'udp', bytes)
      else
        medium.time.at(medium.time.now + medium.latency(label, to.address), () => this.#arrive(Buffer.from(bytes), to))
    }
  }

  #arrive(bytes: Buffer, to: Endpoint): void {
    const medium = this.#medium
    const receiver = this.#sockets.get(keyOf(to))
    if (receiver === undefined || !receiver.#host.online || medium.isCut(this.#host.label, to.address)) return
    medium.trace.add(medium.time.now, this.#host.label, to.address, 'datagram', 'udp', bytes)
    receiver.#host.whenRunning(() => receiver.onDatagram(bytes, this.local))
  }

  async close(): Promise<void> {
    const key = keyOf(this.local)
    if (this.#sockets.get(key) === this) this.#sockets.delete(key)
  }
}

function keyOf({ address, port }: Endpoint): string {
  return `${address}:${port}`
}
