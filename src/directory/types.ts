/** Types of the agent directory. */

import type { Clock, ContentRouting, Host, WaitOptions } from '../base/ports.ts'
import type { Links } from '../links/types.ts'
import type { Membership } from '../membership/types.ts'
import type { ScheduleOptions } from './core/schedule.ts'

/** A host that claims to run an agent, with the addresses from its signed record. */
export interface Location {
  peer: string
  addresses: readonly string[]
}

export interface FindOptions extends WaitOptions {
  /** Called for each provider that does not accept a connection, unless the result is cached. */
  unreachable?: (peer: string) => void
}

/** Resolves agent names to hosts that are missing from the membership view. */
export interface Directory {
  /** Whether the nodes announce their names, because some view is full. */
  readonly isRunning: boolean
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
  /** Resolves once each name that is provided now has been published or withdrawn. */
  flushed(): Promise<void>
  /** Stops announcing a name. Records on other nodes remain until they expire. */
  withdraw(name: string): void
  /**
   * Yields the other hosts of a name as they accept a connection. Each step has its own timeout, so a lookup that
   * advances is never cut short. Throws `ERR_ABORTED`. After the hosts found so far, it throws the DHT's error, or
   * `ERR_OVERLOADED` if the hosts that are still announcing could not all be asked.
   */
  find(name: string, options?: FindOptions): AsyncIterable<string>
  /** Returns the addresses of a host that has announced a name, or undefined if it has no valid record. */
  locate(peer: string, options?: WaitOptions): Promise<Location | undefined>
  /** Makes the next `find` ask the DHT. */
  forget(name: string): void
}

/** The DHT, with an optional way to drop local provider records. */
export interface ProviderTable extends ContentRouting {
  withdraw?(key: string): Promise<void>
}

export interface DirectoryInit {
  host: Host
  routing: ProviderTable
  links: Pick<Links, 'register' | 'to'>
  clock: Clock
  membership: Pick<
    Membership,
    | 'self'
    | 'joins'
    | 'member'
    | 'members'
    | 'subscribe'
    | 'crowded'
    | 'onCrowded'
    | 'isJoined'
    | 'isFounder'
    | 'whenJoined'
    | 'set'
    | 'delete'
  > & { contacts(): string[] }
  /** The peers that the overlay keeps connected. */
  neighbours(): readonly string[]
  /** Asks the overlay to make the peer a neighbour. */
  reunite(peer: string): void
  /** Overrides the pace of announcements. */
  schedule?: Partial<ScheduleOptions>
}
