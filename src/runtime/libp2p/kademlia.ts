import { type KadDHTComponents, kadDHT, passthroughMapper } from '@libp2p/kad-dht'
import { KAD_PROTOCOL, PROVIDER_LIFETIME } from '../../../protocols/directory/constants.ts'
import { recentInfos } from './recent-infos.ts'
import { guardTable, type TableRefused } from './table-guard.ts'
import { Questions, sparingDials, sparingPings, withoutClosestPeers, withoutKeeping } from './table-thrift.ts'

/**
 * Peers that hold a record, and that each lookup has to reach. libp2p's 20 are for a network of strangers: to register an agent
 * took 40 dials. 8 are those of BitTorrent's table (BEP 5), and all of them are gone at once where half a mesh is in one of 256 cases.
 */
const CLOSEST = 8

/**
 * Kademlia as a private mesh needs it. `clientMode: false` and the mapper that keeps private addresses: without them
 * every query on a private network hangs. The first look for ourselves comes early, so that two nodes can provide
 * after 0.2 s; the ones after it keep libp2p's pace. Queries never count zero peers as success.
 */
export function kademlia(refused: TableRefused) {
  const create = kadDHT({
    protocol: KAD_PROTOCOL,
    clientMode: false,
    kBucketSize: CLOSEST,
    peerInfoMapper: passthroughMapper,
    initialQuerySelfInterval: 100,
    alpha: 3,
    disjointPaths: 2,
    // We announce again ourselves, long before this; libp2p's own round only drops what others stopped announcing.
    reprovide: { validity: PROVIDER_LIFETIME, interval: PROVIDER_LIFETIME / 12, threshold: 0 }
  })
  return (components: KadDHTComponents) => {
    const questions = new Questions()
    const table = create(
      replaced(components, {
        registrar: guardTable(components.registrar, refused),
        ping: sparingPings(components),
        connectionManager: sparingDials(components, questions),
        peerStore: recentInfos(withoutKeeping(components))
      })
    )
    return questions.countedOf(withoutClosestPeers(table))
  }
}

/** libp2p's components come by and by: a copy would lack some. */
function replaced(components: KadDHTComponents, others: Partial<KadDHTComponents>): KadDHTComponents {
  return new Proxy(components, {
    get: (target, key) => Reflect.get(Object.hasOwn(others, key) ? others : target, key)
  })
}
