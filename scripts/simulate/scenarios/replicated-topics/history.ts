/** What publishers, subscribers and replicas record for `checker.ts`. Times are virtual ms. */

import type { SubscribeOptions } from '../../../../src/index.ts'
import type { SeededRandom } from '../../seeded-random.ts'

/** One process. A restarted host is another one. */
export interface Process {
  readonly name: string
  readonly chance: SeededRandom
  /** Set once it has crashed, been paused or cut off, or has run without a quorum. Its work may then be repeated. */
  isTroubled: boolean
  now(): number
  sleep(ms: number): Promise<void>
  note(text: string): void
}

export interface Publication {
  readonly id: number
  readonly topic: string
  /** The process that first published it. */
  readonly publisher: string
  readonly at: number
  /** Whether it has its own message id, so that any process may publish it again. */
  readonly isRetried: boolean
  attempts: number
  /** The sequence numbers that `publish()` resolved with. */
  readonly accepted: number[]
  /** Set if its only attempt failed with the statement that it was not stored. */
  isRefused: boolean
}

export interface Stored {
  readonly id: number
  readonly topic: string
  readonly sequence: number
  /** A replayed dead letter, which no `Reading` may get. */
  readonly isReplay: boolean
  evictedAt: number
}

export interface Delivery {
  readonly id: number
  readonly at: number
  /** The subscription's `position`, if it has one. */
  readonly sequence: number | undefined
  finishedAt: number
}

/** One open subscription. */
export interface Reading {
  /** Subscriptions with the same `position` continue each other's work. */
  readonly position: string
  readonly process: Process
  readonly pattern: string
  readonly options: SubscribeOptions
  /** It is owed every later publication. */
  readyAt: number
  isOpen: boolean
  readonly deliveries: Delivery[]
  /** `index` is the number of deliveries before the `ERR_GAP`. */
  readonly gaps: { readonly at: number; readonly index: number }[]
}

export class History {
  readonly publications: Publication[] = []
  /** The group's log, by sequence number minus 1. */
  readonly log: Stored[] = []
  readonly readings: Reading[] = []
  /** Violations that were noticed when they happened. */
  readonly problems: [invariant: string, details: Record<string, unknown>][] = []
  accepted = 0
  /** The calls that have failed because a position filled the log. */
  heldBack = 0
  /** Whether publications reach their age during the run. */
  evictsForAge = false
  /** Whether positions can fill the log. Other topics then pass those that wait. */
  mayFill = false
}

/** Differs between publications, so that bytes from the wrong one or the wrong offset are noticed. */
export function dataOf(id: number): string {
  return ''.padEnd(40 + ((id * 97) % 400), `<data of publication-${id}>`)
}

export function idOf(data: string): number {
  return Number(/<data of publication-(\d+)>/.exec(data)?.[1])
}
