/** Caches the DHT's peer store lookups. */

import { setImmediate as nextIteration } from 'node:timers/promises'
import type { PeerInfo, PeerStore } from '@libp2p/interface'
import { GenerationalCache } from '../../base/core/collections/generational-cache.ts'
import { systemClock } from '../../system/clock.ts'

const MIN_TTL_MS = 1_000
const MAX_ENTRIES = 4_096

/**
 * Every inbound query reads the addresses of the closest peers, so a 40-byte request can cost 3 ms without a cache.
 * `get` also yields to the event loop, so that a burst of queries cannot starve other peers.
 */
export function cachePeerInfo(store: PeerStore): PeerStore {
  const infos = new GenerationalCache<Promise<PeerInfo>>(MIN_TTL_MS, MAX_ENTRIES)
  const getInfo: PeerStore['getInfo'] = (peer) => {
    const name = peer.toString()
    const known = infos.get(name)
    if (known !== undefined) return known
    const info = store.getInfo(peer)
    infos.set(name, info, 1, systemClock.monotonic())
    return info
  }
  const get: PeerStore['get'] = async (peer, options) => {
    await nextIteration()
    return store.get(peer, options)
  }
  return new Proxy(store, {
    get(target, key) {
      if (key === 'getInfo') return getInfo
      if (key === 'get') return get
      const member: unknown = Reflect.get(target, key)
      return typeof member === 'function' ? member.bind(target) : member
    }
  })
}
