/** Tells the mesh which placed agents have lost their host, because such an agent may have no standby to announce it. */

import { MeshError } from '../../protocols/errors.ts'
import type { Timer } from '../base/ports.ts'
import type { Membership } from '../membership/types.ts'
import { CANDIDATE_PREFIX, LINGER_MS, ORPHANS_KEY } from '../routing/core/placed-names.ts'
import type { PlacedHosts } from '../routing/placed-hosts.ts'
import type { GroupComponents } from './group.ts'
import type { PlacementFailoverComponents, PlacementTable } from './placement-failover.ts'
import { MEMBERS } from './placement-record.ts'

interface OrphanAnnouncerComponents extends Pick<GroupComponents, 'client' | 'replica' | 'clock'> {
  readonly membership: Membership
  readonly placedHosts: Pick<PlacedHosts, 'announce'>
  readonly mayHave: PlacementFailoverComponents['mayHave']
}

/** The least time between two scans, per placement. A small table is thus scanned at once, and a full one rarely. */
const PAUSE_MS_PER_PLACEMENT = 0.1
/** Half the limit of a membership entry. */
const MAX_LIST_BYTES = 8_192
const STRING_HEADER_BYTES = 3

/** Every member of the control plane announces its own list, so callers get one also while there is no leader. */
export class OrphanAnnouncer {
  readonly #components: OrphanAnnouncerComponents
  readonly #leave: (() => void)[]
  #announced = ''
  /** When each name leaves the list, in monotonic ms. It is infinite until the agent has a host again. */
  #listedUntil = new Map<string, number>()
  #expiry: Timer | undefined
  #pause = 0
  #timer: Timer | undefined

  constructor(components: OrphanAnnouncerComponents) {
    this.#components = components
    const { replica, membership } = components
    this.#leave = [
      replica.onChange(() => this.#schedule()),
      replica.follow(replica.applied + 1, (followed) => {
        if ('snapshot' in followed || followed.applied.some(({ part }) => part === MEMBERS)) this.#schedule()
      }),
      membership.subscribe((event) => {
        if (event.kind !== 'entry' || event.entry.key.startsWith(CANDIDATE_PREFIX)) this.#schedule()
      })
    ]
    this.#schedule()
  }

  stop(): void {
    for (const leave of this.#leave) leave()
    this.#timer?.cancel()
    this.#expiry?.cancel()
  }

  #schedule(): void {
    this.#timer ??= this.#components.clock.after(this.#pause, () => {
      this.#timer = undefined
      try {
        this.#announce(this.#components.client.isMember ? this.#orphans() : [])
      } catch (error) {
        // The replica has failed, or the node has no room for the entry. The other voters announce the same names.
        if (!(error instanceof MeshError)) throw error
      }
    })
  }

  /** The latest placements come first, because those of retired agents stay until they are removed. */
  #orphans(): string[] {
    const { replica } = this.#components
    const placements = replica.query(MEMBERS, { placements: true }) as PlacementTable
    this.#pause = Math.floor(placements.length * PAUSE_MS_PER_PLACEMENT)
    this.#review(placements)
    let bytes = 0
    return placements
      .filter(([agent]) => this.#listedUntil.has(agent))
      .sort(([, a], [, b]) => b.since - a.since)
      .map(([agent]) => agent)
      .filter((agent) => (bytes += Buffer.byteLength(agent) + STRING_HEADER_BYTES) <= MAX_LIST_BYTES)
  }

  #review(placements: PlacementTable): void {
    const { clock, mayHave } = this.#components
    const now = clock.monotonic()
    const before = this.#listedUntil
    this.#listedUntil = new Map()
    for (const [agent, { at }] of placements) {
      const until = mayHave(agent, at) ? Math.min(before.get(agent) ?? now, now + LINGER_MS) : Infinity
      if (until > now) this.#listedUntil.set(agent, until)
    }
    this.#expiry?.cancel()
    if (this.#listedUntil.values().some(Number.isFinite)) this.#expiry = clock.after(LINGER_MS, () => this.#schedule())
  }

  #announce(names: readonly string[]): void {
    const text = names.join('\n')
    if (text === this.#announced) return
    this.#components.placedHosts.announce(ORPHANS_KEY, names.length === 0 ? undefined : names)
    this.#announced = text
  }
}
