import { MeshError } from '../../../protocols/errors.ts'
import { MAX_MEMBERS } from '../../../protocols/overlay/constants.ts'

/** Membership options. All durations are in ms. */
export interface MembershipOptions {
  /**
   * The longest time for which a silent member is considered alive. A half-open connection in use is closed after
   * the same time. A member that was never connected first gets a grace period six times as long. See `slowness.ts` for slow
   * members. Default 5,000.
   */
  failureTimeout: number
  /** Members asked to probe a silent member. Default 3 (SWIM paper, p. 7; memberlist's `IndirectChecks`). */
  indirectProbes: number
  /** The number of members to which an update is forwarded. Default 3. */
  fanout: number
  /** The least time between two repairs, and the wait before a retransmission. Default 1,000. */
  exchangeInterval: number
  /**
   * How long tombstones and dead or departed members are kept, so that stale updates cannot revive them. Default
   * 60,000.
   */
  retention: number
  /** Maximum live members in the view, excluding this node. Default 5,000. */
  maxMembers: number
  /** Maximum entries per member. Default 32,768, enough for 10,000 agents and their subscriptions. */
  maxEntries: number
  /** Maximum MessagePack size of one member's entries. Default 8 MiB. */
  maxEntryBytes: number
  /** The largest mesh in which every member connects to every other. Default 50. */
  fullMeshLimit: number
  /**
   * Maximum concurrent dials. Default 3, because handshakes are CPU-bound. The limit drops to 1 while the event loop
   * lags.
   */
  maxDials: number
  /**
   * The jittered delay between dials of one target grows from `dialBackoff` to `maxDialBackoff`. Defaults 250 and
   * 15,000.
   */
  dialBackoff: number
  maxDialBackoff: number
  /**
   * How often a node that has peers dials an unconnected bootstrap address. This merges separated meshes. Default
   * 10,000.
   */
  bootstrapInterval: number
}

const DEFAULTS: MembershipOptions = {
  failureTimeout: 5_000,
  indirectProbes: 3,
  fanout: 3,
  exchangeInterval: 1_000,
  retention: 60_000,
  maxMembers: MAX_MEMBERS,
  maxEntries: 81_920,
  maxEntryBytes: 16 * 2 ** 20,
  fullMeshLimit: 50,
  maxDials: 3,
  dialBackoff: 250,
  maxDialBackoff: 15_000,
  bootstrapInterval: 10_000
}

const MAY_BE_NONE: ReadonlySet<string> = new Set(['indirectProbes', 'fanout', 'retention', 'fullMeshLimit'])

/** The shortest tick period in ms, which bounds how late any stage of failure detection can be. */
export function tickInterval(options: MembershipOptions): number {
  return options.failureTimeout / 20
}

/** Applies defaults and validates. Throws `ERR_CONFIG` naming the option. */
export function withDefaults(options: Partial<MembershipOptions> = {}): MembershipOptions {
  const whole = { ...DEFAULTS, ...options }
  for (const [key, value] of Object.entries(whole)) {
    if (!(key in DEFAULTS))
      throw new MeshError('ERR_CONFIG', `membership.${key} is not a known option.`, { details: { key } })
    const min = MAY_BE_NONE.has(key) ? 0 : 1
    if (!Number.isFinite(value) || value < min) {
      throw new MeshError('ERR_CONFIG', `membership.${key} must be a number of at least ${min}.`, {
        details: { key }
      })
    }
  }
  return whole
}
