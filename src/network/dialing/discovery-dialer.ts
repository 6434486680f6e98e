import type { Libp2p, PeerDiscovery, PeerInfo } from '@libp2p/interface'

const MAX_CANDIDATES = 128
const MAX_DIALS = 4
const RETRY_INTERVAL_MS = 5_000

import { PeriodicCheck } from '../../base/periodic-check.ts'
import { systemClock } from '../../system/clock.ts'

/**
 * Dials the peers that discovery modules find, which libp2p only records. Members are skipped, because the overlay
 * chooses which of them to connect to. An isolated node retries, because some modules report each peer only once.
 */
export class DiscoveryDialer {
  /** The most recently found peers, oldest first. */
  readonly #candidates = new Map<string, PeerInfo>()
  readonly #queued = new Set<string>()
  readonly #inFlight = new Set<string>()
  #libp2p: Libp2p | undefined
  #isMember: (peer: string) => boolean = () => false
  #hasSources = false

  watch(source: PeerDiscovery): PeerDiscovery {
    this.#hasSources = true
    source.addEventListener('peer', ({ detail }) => this.#found(detail))
    return source
  }

  /** Call this after all calls of `watch` and before libp2p starts. */
  attach(libp2p: Libp2p, isMember: (peer: string) => boolean): void {
    if (!this.#hasSources) return
    this.#libp2p = libp2p
    this.#isMember = isMember
    const retry = (): void => {
      const joined = libp2p.getPeers().some((peer) => isMember(peer.toString()))
      if (!joined) for (const peer of this.#candidates.keys()) this.#queued.add(peer)
      this.#dialQueued()
    }
    const retries = new PeriodicCheck(systemClock, RETRY_INTERVAL_MS, retry)
    libp2p.addEventListener('start', () => {
      retries.start()
      retry()
    })
    libp2p.addEventListener('stop', () => retries.stop())
  }

  #found(info: PeerInfo): void {
    const peer = info.id.toString()
    this.#candidates.delete(peer)
    this.#candidates.set(peer, info)
    this.#queued.add(peer)
    if (this.#candidates.size > MAX_CANDIDATES) {
      const [oldest] = this.#candidates.keys()
      this.#candidates.delete(oldest!)
      this.#queued.delete(oldest!)
    }
    this.#dialQueued()
  }

  #dialQueued(): void {
    const libp2p = this.#libp2p
    if (libp2p?.status !== 'started') return
    for (const peer of this.#queued) {
      if (this.#inFlight.size >= MAX_DIALS) return
      this.#queued.delete(peer)
      const { id, multiaddrs } = this.#candidates.get(peer)!
      if (this.#inFlight.has(peer) || this.#isMember(peer) || libp2p.peerId.equals(id)) continue
      this.#inFlight.add(peer)
      libp2p.peerStore
        .merge(id, { multiaddrs })
        .then(() => libp2p.dial(id))
        // Discovery also finds nodes of other meshes, so a failure is normal.
        .catch(() => {})
        .finally(() => {
          this.#inFlight.delete(peer)
          this.#dialQueued()
        })
    }
  }
}
