/** One life of the program on a host, from its start to its exit. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { Clock } from '../../../../src/base/ports.ts'
import type { Node } from '../../../../src/index.ts'

/** A little below `limits.resumeTimeout`, because contacts are sampled. */
export const ABSENCE_MS = 55_000
const RETRY_MS = 1_000

export class Process {
  /** Unique in a run. */
  readonly name: string
  readonly host: number
  readonly hasDisk: boolean
  readonly node: Node
  readonly peer: string
  readonly startedAt: number
  /** When `stop()` was called. */
  stoppingAt = Number.POSITIVE_INFINITY
  /** When `stop()` settled. */
  stoppedAt = Number.POSITIVE_INFINITY
  /** The counts with which `stop()` rejected. */
  abandoned: Readonly<Record<string, number>> = {}
  readonly sleeps: { readonly from: number; to: number }[] = []
  /** The periods in which its disk was full. */
  readonly fullDisks: { readonly from: number; to: number }[] = []
  /** A crash also sets `stoppingAt` and `stoppedAt`. */
  hasCrashed = false
  /** Whether its wall clock was stepped. */
  hasStepped = false
  readonly #clock: Clock

  constructor(name: string, host: number, hasDisk: boolean, node: Node, clock: Clock) {
    this.name = name
    this.host = host
    this.hasDisk = hasDisk
    this.node = node
    this.peer = String(node.peerId)
    this.startedAt = clock.monotonic()
    this.#clock = clock
  }

  /** Names the place that keeps this process's local state. */
  get storage(): string {
    return this.hasDisk ? `disk-${this.host}` : this.name
  }

  get isStopping(): boolean {
    return this.stoppingAt < Number.POSITIVE_INFINITY
  }

  get isAsleep(): boolean {
    return this.sleeps.at(-1)?.to === Number.POSITIVE_INFINITY
  }

  get isActive(): boolean {
    return !this.isStopping && !this.isAsleep
  }

  sleptBetween(from: number, to: number): boolean {
    return this.sleeps.some((sleep) => sleep.from <= to && sleep.to >= from)
  }

  /** Whether a part of the period lies in a sleep that its peers may have given up on. */
  wasAbsentBetween(from: number, to: number): boolean {
    return this.sleeps.some((sleep) => sleep.to >= from && Math.min(sleep.to, to) - sleep.from > ABSENCE_MS)
  }

  wasFullBetween(from: number, to: number): boolean {
    return this.fullDisks.some((period) => period.from <= to && period.to >= from)
  }

  /** Whether the process was running and awake for the whole period. */
  wasActive(from: number, to: number): boolean {
    return this.startedAt <= from && this.stoppingAt > to && !this.sleptBetween(from, to)
  }

  /** A timer of this process: it stands still during a sleep, and never fires after the exit. */
  wait(ms: number): Promise<void> {
    return new Promise((resolve) => void this.#clock.after(ms, resolve))
  }

  /** Repeats a step of the start-up, as a supervisor would. Resolves with undefined if the process stops first. */
  async persist<T>(step: () => Promise<T>): Promise<T | undefined> {
    while (!this.isStopping) {
      try {
        return await step()
      } catch (error) {
        if (!(error instanceof MeshError)) throw error
        await this.wait(RETRY_MS)
      }
    }
    return undefined
  }
}
