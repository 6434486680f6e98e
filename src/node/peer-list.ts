import { invalidOption, optionError } from '../base/core/option-errors.ts'
import type { Peer, PeerFilter } from './node.ts'
import type { Services } from './services.ts'

/** Implements `node.peers()`. */
export class PeerList {
  readonly #services: Services

  constructor(services: Services) {
    this.#services = services
  }

  /** Throws `ERR_CONFIG`. */
  list(filter: PeerFilter | undefined): Peer[] {
    const { all = false, ...others } = filter ?? {}
    if (typeof all !== 'boolean') throw invalidOption('all', 'a boolean')
    for (const key in others) throw optionError(key, 'unknown option. The only option is all.')
    const { membership, host, roles, routeSync, links } = this.#services
    const agents = Map.groupBy(routeSync.locations(undefined, []), ({ peer }) => peer)
    const members = Array.from(membership.members(), ({ record }) => record)
    return [...members, ...(all ? links.reconnections.departed() : [])].map(({ peer, name, region, zone }) => {
      const role = roles?.knownRoleOf(peer)
      return {
        peerId: peer,
        name,
        ...(role !== undefined && { role }),
        region,
        zone,
        rtt: membership.rtt(peer),
        agents: [...new Set(agents.get(peer)?.map((agent) => agent.name))],
        transport: host.transportTo(peer),
        ...(links.reconnections.isReconnecting(peer) && { reconnecting: true })
      }
    })
  }
}
