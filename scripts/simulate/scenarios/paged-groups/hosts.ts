/** The hosts of a run that tests a paged group, and the faults that can hit them. */

import type { SeededRandom } from '../../seeded-random.ts'

/** Three of these are voters at a time. The fourth runs only to replace one. */
export const MEMBERS = [0, 1, 2, 3] as const

/** The files of a host's store and its marks. They may be changed while the host runs. */
export interface Files {
  read(): Promise<ReadonlyMap<string, Uint8Array>>
  flipBit(path: string, offset: number, bit: number): Promise<void>
  truncate(path: string, size: number): Promise<void>
  /** Leaves only the host's identity. */
  erase(): Promise<void>
}

/** A member's view of the paged group. */
export interface MemberStatus {
  /** The term in which it leads, if it believes so. */
  readonly leads: number | undefined
  readonly voters: readonly string[]
  /** Whether it votes in every group and has every page. */
  readonly isHealthy: boolean
  /** Whether a group is out of service because of damaged data. */
  readonly isCorrupt: boolean
}

export interface Hosts {
  readonly chance: SeededRandom
  note(text: string): void
  wait(ms: number): Promise<void>
  /** Throws a `Violation` that names `invariant` if the condition does not come to hold. */
  until(invariant: string, holds: () => Promise<boolean>): Promise<void>

  peerOf(host: number): string
  /** Undefined if the host is down or paused. */
  status(member: number): Promise<MemberStatus | undefined>
  /** A power loss: unsynced writes are lost. */
  crash(...hosts: number[]): Promise<void>
  /** Rejects with `ERR_CORRUPT` if the node refuses its folder. */
  start(host: number): Promise<void>
  /** Does what `phoenix data repair` does. */
  repair(host: number): Promise<void>
  files(host: number): Files
  pause(host: number): void
  /** Drops the traffic from one host to another. */
  block(from: number, to: number): Promise<void>
  /** May slow the link of one of the hosts, or make its router forget its connections. Only simulations offer it. */
  disturbLink?(hosts: readonly number[]): void
  /** Ends all pauses, partitions and slow links. */
  heal(): Promise<void>
  /** Asks a member to change the control plane's voters, and does not wait for the outcome. */
  changeVoters(member: number, voters: readonly number[]): void
}
