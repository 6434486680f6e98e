import type { Connection, Libp2pEvents, TypedEventTarget } from '@libp2p/interface'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { watchInterfaces } from '../system/interfaces.ts'

interface Components {
  readonly addressManager: { confirmObservedAddr(address: Multiaddr, options: { type: 'transport' }): void }
  readonly transportManager: { getAddrs(): Multiaddr[] }
  readonly events: TypedEventTarget<Libp2pEvents>
}

const CIRCUIT = '/p2p-circuit'

/**
 * Makes libp2p advertise exactly the listen addresses, or `announce` in their place, and the relayed addresses.
 *
 * By default libp2p withholds a public address until a dial-back confirms it. It also advertises circuits through a
 * relay's ephemeral source port, where nothing listens.
 */
export class OwnAddresses {
  /** Source addresses of each connected peer's inbound connections. */
  readonly #sources = new Map<string, Set<string>>()
  readonly #announce: readonly string[]

  /** libp2p's own `announce` option would also hide the relayed addresses. Pass the list to it as `appendAnnounce`. */
  constructor(announce: readonly string[] = []) {
    this.#announce = announce.map((address) => `${multiaddr(address)}/p2p/`)
  }

  /** The libp2p service factory. */
  readonly service = (components: Components): object => {
    const { addressManager, events } = components
    const confirm = (source: { getAddrs(): Multiaddr[] }): void => {
      for (const address of source.getAddrs()) addressManager.confirmObservedAddr(address, { type: 'transport' })
    }
    events.addEventListener('transport:listening', ({ detail: listener }) => confirm(listener))
    events.addEventListener('connection:open', ({ detail }) => this.#opened(detail))
    events.addEventListener('peer:disconnect', ({ detail }) => this.#sources.delete(detail.toString()))
    let unwatch: (() => void) | undefined
    return {
      start: () => {
        unwatch = watchInterfaces(() => confirm(components.transportManager))
      },
      stop: () => unwatch?.()
    }
  }

  readonly filter = (addresses: Multiaddr[]): Multiaddr[] => {
    const sources = new Set([...this.#sources.values()].flatMap((of) => [...of]))
    return addresses.filter((address) => {
      const [relay, relayed] = address.toString().split(CIRCUIT)
      if (relayed !== undefined) return !sources.has(relay!)
      return this.#announce.length === 0 || this.#announce.some((prefix) => address.toString().startsWith(prefix))
    })
  }

  #opened({ direction, remoteAddr, remotePeer }: Connection): void {
    const source = remoteAddr.toString()
    if (direction === 'outbound' || source.includes(CIRCUIT)) return
    const peer = remotePeer.toString()
    const known = this.#sources.get(peer)
    if (known === undefined) this.#sources.set(peer, new Set([source]))
    else known.add(source)
  }
}
