/** Configures libp2p's Kademlia DHT for a private mesh. */

import { type KadDHTComponents, kadDHT, passthroughMapper } from '@libp2p/kad-dht'
import { KAD_PROTOCOL, PROVIDER_LIFETIME, REPLICAS } from '../../protocols/directory/constants.ts'
import { MAX_TIMER_MS } from '../base/ports.ts'
import { type DhtRefused, limitDhtRequests } from './patches/dht-limiter.ts'
import { MAX_REQUEST_MS, superviseRequests } from './patches/dht-requests.ts'
import {
  ActiveQueries,
  limitDials,
  limitPings,
  withAllProviders,
  withoutKeepAlive,
  withoutMaintenance
} from './patches/dht-tuning.ts'
import { cachePeerInfo } from './patches/peer-info-cache.ts'

/**
 * Queries on a private network hang without `clientMode: false` and a mapper that keeps private addresses. The first
 * self-query runs early, so that a new node can provide records within about 0.2 s.
 */
export function kademlia(refused: DhtRefused) {
  const create = kadDHT({
    protocol: KAD_PROTOCOL,
    clientMode: false,
    kBucketSize: REPLICAS,
    peerInfoMapper: passthroughMapper,
    initialQuerySelfInterval: 100,
    querySelfInterval: MAX_TIMER_MS,
    networkDialTimeout: { minTimeout: MAX_REQUEST_MS, maxTimeout: MAX_REQUEST_MS },
    alpha: 3,
    disjointPaths: 2,
    // The directory republishes records itself. libp2p's cycle only removes expired ones.
    reprovide: { validity: PROVIDER_LIFETIME, interval: PROVIDER_LIFETIME / 12, threshold: 0 }
  })
  return (components: KadDHTComponents) => {
    const questions = new ActiveQueries()
    const table = create(
      replaced(components, {
        registrar: limitDhtRequests(components.registrar, refused),
        ping: limitPings(components),
        connectionManager: limitDials(components, questions),
        peerStore: cachePeerInfo(withoutKeepAlive(components))
      })
    )
    return questions.countedOf(withAllProviders(withoutMaintenance(superviseRequests(table, components))))
  }
}

/** A proxy, because libp2p adds components later and a copy would miss them. */
function replaced(components: KadDHTComponents, others: Partial<KadDHTComponents>): KadDHTComponents {
  return new Proxy(components, {
    get: (target, key) => Reflect.get(Object.hasOwn(others, key) ? others : target, key)
  })
}
