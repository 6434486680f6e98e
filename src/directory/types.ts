/** Types of the agent directory. */

import type { Clock, ContentRouting, Host, WaitOptions } from '../base/ports.ts'
import type { Membership } from '../membership/types.ts'
import type { ScheduleOptions } from './core/schedule.ts'

/** A host that claims to run an agent, with the addresses from its signed record. */
export interface Location {
  peer: string
  addresses: readonly string[]
}

/** Resolves agent names to hosts that are missing from the membership view. */
export interface Directory {
  /** Starts or resumes announcing the provided names. Lookups work without it. */
  start(): void
  /** Stops announcing until the next `start`. Pending `provided` calls resolve, because no node needs the records. */
  pause(): void
  stop(): void
  /** Announces a name in the background at a limited rate, and renews it before it expires. */
  provide(name: string): void
  /**
   * Resolves once the name and the host record are published. Rejects with `ERR_NO_RESPONDERS` if the name is not
   * provided or is withdrawn, and with `ERR_STOPPED`.
   */
  provided(name: string): Promise<void>
  /** Stops announcing a name. Records on other nodes remain until they expire. */
  withdraw(name: string): void
  /**
   * Yields the other hosts of an agent as they are found. Throws `ERR_ABORTED`, or the DHT's error if no host was
   * found.
   */
  find(name: string, options?: WaitOptions): AsyncIterable<Location>
  /** Returns the addresses of a host that has announced a name, or undefined if it has no valid record. */
  locate(peer: string, options?: WaitOptions): Promise<Location | undefined>
  /** Invalidates the cached name and host, after the host proved unreachable or lacked the agent. */
  forget(name: string, peer: string): void
}

/** The DHT, with an optional way to drop local provider records. */
export interface ProviderTable extends ContentRouting {
  withdraw?(key: string): Promise<void>
}

export interface DirectoryInit {
  host: Host
  routing: ProviderTable
  clock: Clock
  membership: Pick<Membership, 'self' | 'joins' | 'members' | 'subscribe'>
  /** Overrides the pace of announcements. */
  schedule?: Partial<ScheduleOptions>
}

/** Maximum hosts per name. Equals Kademlia's k, the limit of one response. */
export const MAX_LOCATIONS = 20
