/** Identifiers and limits of the directory protocol. */

/** Protocol id of the agent directory, a Kademlia DHT that is separate from the public one. */
export const KAD_PROTOCOL = '/phoenix/kad/1.0.0'

/** Provider records: the key of agent `worker` is `/phoenix-agent/worker`. */
export const AGENT_PREFIX = '/phoenix-agent/'
/** Values: the signed record of a host, under its PeerId. */
export const HOST_PREFIX = '/phoenix-host/'
/** Precedes the signature input of a member record in that of a host record. */
export const HOST_SIGNATURE_DOMAIN = 'phoenix-host-record:1:'

/** Membership entry of a node whose view is partial and which therefore needs the DHT. */
export const NEED_KEY = 'directory'
/** Membership entry of a host with a name that is not in the DHT. */
export const BACKLOG_KEY = 'directory-backlog'

/** Rate limit on DHT bytes per peer. Announcing 20 names per second takes about 3,000 bytes per second. */
export const TABLE_BYTES = { burst: 2 ** 20, perSecond: 8_192 } as const
/** Rate limit on DHT messages per peer. Needed as well, because a 40-byte query triggers a lookup of 20 peers. */
export const TABLE_MESSAGES = { burst: 512, perSecond: 64 } as const

/** Same limit as in point-to-point, in UTF-8 bytes. */
export const MAX_AGENT_NAME_BYTES = 255

/** Lifetime of a provider record in ms. A stale record costs a failed attempt, so libp2p's 48 hours are too long. */
export const PROVIDER_LIFETIME = 3_600_000

/** How long a node keeps a host record after it has received it, in ms. */
export const MAX_HOST_RECORD_LIFETIME = 24 * 3_600_000

/**
 * Replication factor, as in BitTorrent (BEP 5). libp2p's default of 20 costs about 40 dials per agent registration. If
 * half of the mesh fails, one record in 256 loses all 8 copies.
 */
export const REPLICAS = 8
