/** Simulated nodes that exchange revocation lists. The simulated network has no admission, so no node is refused. */

import { MeshLists } from '../../../../src/security/roles/lists/mesh-lists.ts'
import type { RoleEvent } from '../../../../src/security/roles/types.ts'
import type { RevocationList } from '../../../../src/system/tls/crl-reader.ts'
import { Cluster, type ClusterNode, type StartOptions } from '../control-plane/cluster.ts'
import type { SeededCertificate } from './seeded-authority.ts'

export interface ListNode extends Pick<ClusterNode, 'peer' | 'services'> {
  readonly lists: MeshLists
  readonly events: RoleEvent[]
  /** The correctly signed lists that peers have sent. */
  readonly received: RevocationList[]
}

/** A node from `start` takes no lists, like one without a `ca`. */
export class ListCluster extends Cluster {
  /** Whether the nodes that start from now on are in a mesh with tickets. */
  onlyGrows = false
  readonly uncertified = new Set<string>()

  async startWithLists(label: string, ca: readonly SeededCertificate[], options?: StartOptions): Promise<ListNode> {
    const { peer, services } = await this.start(label, options)
    const { host, clock, links, membership, platform } = services
    const events: RoleEvent[] = []
    const received: RevocationList[] = []
    const lists = new MeshLists({
      ...{ host, clock, links, membership, rng: platform.rng },
      onlyGrows: this.onlyGrows,
      store: () => services.store,
      emit: (event) => events.push(event),
      serialOf: (other) => (this.uncertified.has(other) ? undefined : other),
      received: (list) => received.push(list)
    })
    lists.trust({ anchors: ca.map(({ certificate }) => certificate), lists: [] })
    await this.run(lists.open())
    const { onConnect } = host
    host.onConnect = (other) => {
      onConnect(other)
      lists.connected(other)
    }
    const tick = (): void => {
      lists.tick()
      clock.after(1_000, tick)
    }
    tick()
    return { peer, services, lists, events, received }
  }
}
