import { affinity, hashText } from '../../base/core/hash.ts'
import type { Attach } from './attachments.ts'

export interface ClientServerOptions {
  /** Servers that a client is attached to. Default 10 (the specification's connection pool). */
  pool: number
}

const CLIENT_SERVER_DEFAULTS: Readonly<ClientServerOptions> = { pool: 10 }

/** Servers are attached to each other, clients to a few of them, each to others. */
export function attachToServers(self: string, options: Partial<ClientServerOptions> = {}): Attach {
  const { pool } = { ...CLIENT_SERVER_DEFAULTS, ...options }
  return (members) => {
    const servers = members.filter(({ server }) => server).map(({ peer }) => peer)
    if (servers.includes(self)) return servers.filter((peer) => peer !== self)
    const own = hashText(self)
    const liking = (server: string): number => affinity(own, hashText(server))
    return servers.sort((a, b) => liking(b) - liking(a)).slice(0, pool)
  }
}
