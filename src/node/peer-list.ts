import { invalidOption, optionError } from '../base/core/option-errors.ts'
import type { MemberRecord } from '../membership/core/types.ts'
import type { Peer, PeerFilter } from './node.ts'
import type { Services } from './services.ts'

/** Implements `node.peers()`. */
export class PeerList {
  readonly #services: Services
  /** The reconnecting peers outside the view. Membership may forget them before `limits.resumeTimeout` ends. */
  readonly #awaited = new Map<string, MemberRecord>()

  constructor(services: Services) {
    this.#services = services
    const { reconnections } = services.links
    reconnections.subscribe(({ peer }) => this.#awaited.delete(peer))
    services.membership.subscribe(({ kind, member: { record } }) => {
      if (kind === 'member-up') this.#awaited.delete(record.peer)
      else if (kind === 'member-down' && reconnections.isReconnecting(record.peer))
        this.#awaited.set(record.peer, record)
    })
  }

  /** Throws `ERR_CONFIG`. */
  list(filter: PeerFilter | undefined): Peer[] {
    const { all = false, ...others } = filter ?? {}
    if (typeof all !== 'boolean') throw invalidOption('all', 'a boolean')
    for (const key in others) throw optionError(key, 'unknown option. The only option is all.')
    const { membership, host, roles, routeSync, links } = this.#services
    const agents = Map.groupBy(routeSync.locations(undefined, []), ({ peer }) => peer)
    const members = Array.from(membership.members(), ({ record }) => record)
    return [...members, ...(all ? this.#awaited.values() : [])].map(({ peer, name, region, zone }) => {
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
