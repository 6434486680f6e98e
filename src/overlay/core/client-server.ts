/** The client-server overlay. */

import { affinity, hashText } from '../../base/core/hash.ts'
import type { Attach } from './attachments.ts'

export interface ClientServerOptions {
  /** The number of servers that each client attaches to. Default 10. */
  pool: number
}

const CLIENT_SERVER_DEFAULTS: Readonly<ClientServerOptions> = { pool: 10 }

/** Servers form a full mesh. Each client picks its servers by rendezvous hashing. */
export function attachToServers(self: string, options: Partial<ClientServerOptions> = {}): Attach {
  const { pool } = { ...CLIENT_SERVER_DEFAULTS, ...options }
  return (members) => {
    const servers = members.filter(({ server }) => server).map(({ peer }) => peer)
    if (servers.includes(self)) return servers.filter((peer) => peer !== self)
    const own = hashText(self)
    const preference = (server: string): number => affinity(own, hashText(server))
    return servers.sort((a, b) => preference(b) - preference(a)).slice(0, pool)
  }
}
