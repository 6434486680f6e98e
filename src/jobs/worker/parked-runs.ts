/** Keeps the handlers of parked jobs alive, and wakes a job whose handler turns out not to be blocked. */

import { getHeapStatistics } from 'node:v8'
import type { Call, WakeReply } from '../../../protocols/replicated-jobs/messages.ts'
import { BoundedMap, FairMap } from '../../base/core/collections/bounded-map.ts'
import { sleep } from '../../base/deadline.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { LeaderClient } from '../../consensus/paged/leader-client.ts'
import type { RunAddress } from './commit-records.ts'

const MAX_BYTES = 256 * 2 ** 20
/** The estimate misses a handler's variables, so the cache also shrinks to this size while the heap is half full. */
const MIN_KEPT = 32
/** The part of V8's heap limit that only short-lived objects can use, at most. */
const YOUNG_BYTES = 192 * 2 ** 20
const MAX_PINS = 131_072
/** A handler may release a resource when `ctx.signal` aborts, so one that listens to it is kept only this long. */
const LISTENER_MS = 60_000
/** The pauses between the requests for a job, which double. */
const WAKE_MS = 3_000
const MAX_WAKE_MS = 60_000

export interface ParkedRun extends RunAddress {
  readonly key: string
  readonly message: { readonly type: string }
  /** False once its handler is discarded, or its job continues. */
  readonly isParked: boolean
  readonly steps: { readonly journal: { readonly end: number }; readonly hasSignalListener: boolean } | undefined
  whenAnswered(): Promise<unknown>
  discard(isEnded?: boolean): void
}

export interface ParkedRunsComponents {
  readonly clock: Clock
  readonly client: LeaderClient<Call>
}

interface Kept<Run> {
  readonly run: Run
  readonly bytes: number
  readonly timer: Timer | undefined
}

/**
 * A cache that is bounded by estimated memory. A discarded handler never gives back the permits that it holds, so the
 * oldest run of the largest group goes first: a limiter keeps the group of its holders small.
 *
 * A job is *pinned* at the point where a handler of it went on after being discarded. Its next handler is not
 * discarded there, or the job could repeat that forever.
 */
export class ParkedRuns<Run extends ParkedRun> {
  readonly #components: ParkedRunsComponents
  readonly #kept = new Map<string, Kept<Run>>()
  readonly #evictable = new FairMap<string, string>(Number.POSITIVE_INFINITY, (group) => group)
  /** The number of steps that each pinned job had. */
  readonly #pins = new BoundedMap<string, number>(MAX_PINS)
  #bytes = 0
  #isStopped = false

  constructor(components: ParkedRunsComponents) {
    this.#components = components
  }

  get(key: string): Run | undefined {
    return this.#kept.get(key)?.run
  }

  isPinned({ key, steps }: Run): boolean {
    return this.#pins.get(key) === steps?.journal.end
  }

  get hasRoom(): boolean {
    return this.#bytes < MAX_BYTES || this.#evictable.size > 0
  }

  add(run: Run, bytes: number, isQuota: boolean): void {
    while (this.#bytes + bytes > MAX_BYTES && this.#evictable.size > 0)
      this.get(this.#evictable.nextEvicted())!.discard()
    for (let i = 0; i < 2 && this.#evictable.size > MIN_KEPT && isHeapHalfFull(); i++)
      this.get(this.#evictable.nextEvicted())!.discard()
    const isPinned = this.isPinned(run)
    const expire = (): void => {
      if (this.#evictable.has(run.key) && run.steps!.hasSignalListener) run.discard()
    }
    const timer =
      run.steps!.hasSignalListener && !isQuota ? this.#components.clock.after(LISTENER_MS, expire) : undefined
    this.#bytes += bytes
    this.#kept.set(run.key, { run, bytes, timer })
    if (!isPinned) this.#evictable.set(run.key, `${isQuota} ${run.agent} ${run.message.type}`)
  }

  delete(run: Run): void {
    const kept = this.#kept.get(run.key)
    if (kept?.run !== run) return
    kept.timer?.cancel()
    this.#bytes -= kept.bytes
    this.#kept.delete(run.key)
    this.#evictable.delete(run.key)
  }

  /** Asks the leader for the job. While the handler is kept it asks again, in case it misses the job's end or move. */
  async wake(run: Run): Promise<void> {
    const { client, clock } = this.#components
    const { key, agent, id, time, attempt } = run
    const isWanted = (): boolean => !this.#isStopped && run.attempt === attempt
    if (run.isParked) this.#evictable.delete(key)
    else this.#pins.touch(key, run.steps!.journal.end)
    // The leader must have the report that parks the job.
    await run.whenAnswered()
    for (let ms = WAKE_MS; isWanted(); ms = Math.min(2 * ms, MAX_WAKE_MS)) {
      const reply = await client
        .call<WakeReply>({ op: 'wake', agent, id, time, attempt }, { isWanted })
        .catch(() => undefined)
      if (isWanted() && reply !== undefined && reply.status !== 'woken') run.discard(reply.status === 'ended')
      if (!run.isParked) return
      await sleep(clock, ms)
    }
  }

  discardAll(): void {
    for (const { run } of this.#kept.values()) run.discard()
  }

  stop(): void {
    this.#isStopped = true
  }
}

function isHeapHalfFull(): boolean {
  const heap = getHeapStatistics()
  return (
    heap.used_heap_size + heap.external_memory >
    Math.max(heap.heap_size_limit - YOUNG_BYTES, heap.heap_size_limit / 2) / 2
  )
}
