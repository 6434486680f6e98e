import type { Connection, Libp2pEvents, TypedEventTarget } from '@libp2p/interface'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { watchInterfaces } from '../system/interfaces.ts'
import { interleave, scopeOf } from './dialing/address-order.ts'
import { relayOf } from './dialing/known-paths.ts'
import { transportOf } from './dialing/transports.ts'

interface Components {
  readonly addressManager: { confirmObservedAddr(address: Multiaddr, options: { type: 'transport' }): void }
  readonly transportManager: { getAddrs(): Multiaddr[] }
  readonly events: TypedEventTarget<Libp2pEvents>
}

const CIRCUIT = '/p2p-circuit'
/** Keeps records small, since each relay has several addresses. */
const MAX_CIRCUITS = 4
/** The fewest addresses that any message has room for. */
const SHORT_LIST = 4

/**
 * Makes libp2p advertise exactly the listen addresses, or `announce` in their place, and the relayed addresses.
 *
 * By default libp2p withholds a public address until a dial-back confirms it. It also advertises circuits through a
 * relay's ephemeral source port, where nothing listens.
 */
export class OwnAddresses {
  /** Source addresses of each connected peer's inbound connections. */
  readonly #sources = new Map<string, Set<string>>()
  /** The address at which this node has last dialled each connected peer. */
  readonly #dialled = new Map<string, string>()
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
    events.addEventListener('peer:disconnect', ({ detail }) => {
      this.#sources.delete(detail.toString())
      this.#dialled.delete(detail.toString())
    })
    let unwatch: (() => void) | undefined
    return {
      start: () => {
        unwatch = watchInterfaces(() => confirm(components.transportManager))
      },
      stop: () => unwatch?.()
    }
  }

  /** Records and messages hold only the start of a long list, so that start has the best addresses of each kind. */
  readonly filter = (addresses: Multiaddr[]): Multiaddr[] => {
    const { direct = [], relayed = [] } = Object.groupBy(addresses, (address) =>
      `${address}`.includes(CIRCUIT) ? 'relayed' : 'direct'
    )
    const own = direct.filter(
      (address) => this.#announce.length === 0 || this.#announce.some((prefix) => `${address}`.startsWith(prefix))
    )
    const circuits = this.#bestCircuits(relayed)
    if (own.length + circuits.length <= SHORT_LIST) return [...own, ...circuits]
    own.sort((a, b) => scopeOf(`${a}`) - scopeOf(`${b}`))
    return interleave(own, (address) => transportOf(`${address}`)).toSpliced(SHORT_LIST / 2, 0, ...circuits)
  }

  /** Covers every relay. The address that was dialled comes first, since a relay behind NAT may not know it. */
  #bestCircuits(addresses: readonly Multiaddr[]): Multiaddr[] {
    const ranked = addresses.flatMap((address) => {
      const [relay = '', at = ''] = [relayOf(address), `${address}`.split(CIRCUIT)[0]]
      if (this.#sources.get(relay)?.has(at)) return []
      return { address, relay, rank: this.#dialled.get(relay) === at ? -1 : scopeOf(at) }
    })
    ranked.sort((a, b) => a.rank - b.rank)
    return interleave(ranked, ({ relay }) => relay)
      .slice(0, MAX_CIRCUITS)
      .map(({ address }) => address)
  }

  #opened({ direction, remoteAddr, remotePeer }: Connection): void {
    const source = remoteAddr.toString()
    if (source.includes(CIRCUIT)) return
    const peer = remotePeer.toString()
    if (direction === 'outbound') this.#dialled.set(peer, source)
    else this.#sources.set(peer, (this.#sources.get(peer) ?? new Set<string>()).add(source))
  }
}
