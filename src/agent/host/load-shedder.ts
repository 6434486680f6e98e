/** Load shedding based on event-loop lag. */

import type { Priority } from '../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { callerOf } from '../../../protocols/point-to-point/messages.ts'
import { OVERLOAD, OverloadDetector } from '../../base/core/flow/overload.ts'
import { RecentCallers } from '../../base/core/flow/recent-callers.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Coalescer } from '../../telemetry/coalesce.ts'
import type { Counters } from '../../telemetry/core/counters.ts'
import type { AgentEvent } from '../events.ts'
import type { WorkItem } from '../work-item.ts'

export interface LoadShedderComponents {
  clock: Clock
  /** An event loop that is blocked for longer than this many ms is reported. */
  failureTimeout: number
  counters: Counters
  coalescer: Coalescer
  emit: (event: AgentEvent) => void
}

/** Gives ten lag samples per interval of the overload detector. */
const SAMPLE_PERIOD_MS = 100
/** The period while the process is busy for less than `IDLE_SHARE` of the time, so that it wakes less often. */
const IDLE_PERIOD_MS = 1_000
const IDLE_SHARE = 0.2
/** A shorter block of the event loop costs no message its lease. */
const MIN_BLOCK_MS = 500

/** Rejects the lowest-priority work while the event loop cannot keep up. Light callers lose only low-priority work. */
export class LoadShedder {
  readonly #components: LoadShedderComponents
  readonly #overload = new OverloadDetector(OVERLOAD)
  /** Counts arrivals while the node is overloaded, which starts one interval before normal work is shed. */
  #callers: RecentCallers | undefined
  #timer: Timer | undefined
  /** When the lag was last sampled, and the last block of the event loop. Times are monotonic ms. */
  #sampledAt = Number.POSITIVE_INFINITY
  #block = { from: 0, to: 0 }
  /** The longest that the event loop can have been blocked since the last sample, in ms. */
  #blockedFor: () => number = () => 0
  /** The most recent event-loop lag, in ms. */
  late = 0

  constructor(components: LoadShedderComponents) {
    this.#components = components
  }

  /** 0 while not overloaded. */
  get level(): number {
    return this.#overload.level
  }

  /** `busy` returns the process's cumulative busy time in ms. */
  start(busy: () => number, period = SAMPLE_PERIOD_MS): void {
    const { clock, failureTimeout, emit } = this.#components
    const from = (this.#sampledAt = clock.monotonic())
    const before = busy()
    // A block can fit into an idle period without delaying the timer, but it counts as busy time.
    this.#blockedFor = () => Math.max(busy() - before, clock.monotonic() - from - period)
    this.#timer = clock.after(period, () => {
      const now = clock.monotonic()
      const active = Math.max(0, busy() - before)
      // A stall may have begun early in a long period. The busy time shows how much of the period it took.
      const stalled = now - from > period + SAMPLE_PERIOD_MS ? Math.min(active, now - from - SAMPLE_PERIOD_MS) : 0
      this.late = Math.max(0, now - from - period, stalled)
      const blocked = Math.max(active, this.late)
      if (blocked > MIN_BLOCK_MS) this.#block = { from: now - blocked, to: now }
      if (this.late > failureTimeout)
        emit({ kind: 'event-loop-blocked', blockedMs: Math.round(this.late), failureTimeout })
      // Lag while the process is idle comes from the machine, and shedding would not reduce it.
      this.#overload.observe(Math.min(this.late, active), now)
      if (this.level === 0) this.#callers = undefined
      // A block that is to be reported must outlast the idle period.
      const isIdle = active < IDLE_SHARE * period && this.level === 0 && failureTimeout >= 2 * IDLE_PERIOD_MS
      this.start(busy, isIdle ? (clock.align?.(IDLE_PERIOD_MS) ?? IDLE_PERIOD_MS) : SAMPLE_PERIOD_MS)
    })
  }

  /**
   * The length in ms of a block of the event loop since that time, by default the last sample, if it has cost a message
   * with this `timeout` its lease.
   */
  lapseSince(start: number | undefined, timeout: number): number | undefined {
    const since = start ?? this.#sampledAt
    const { clock, failureTimeout } = this.#components
    const { from, to } = this.#block
    const current = Math.min(clock.monotonic() - since, this.#blockedFor())
    const ms = Math.max(to - Math.max(from, since), current)
    return ms > Math.max(MIN_BLOCK_MS, Math.min(timeout, failureTimeout)) ? Math.round(ms) : undefined
  }

  stop(): void {
    this.#timer?.cancel()
  }

  /** Returns an error if the item must be shed now. Call it only while `level` is above 0. */
  refuses({ target, peer, message }: WorkItem): MeshError | undefined {
    const priority = message.routing?.priority
    const isLight = (this.#callers ??= new RecentCallers()).arrived(peer, callerOf(message.source))
    if (!this.#overload.sheds(priority) || (isLight && priority !== 'low')) return undefined
    return this.shed(target, peer, priority, 'the node')
  }

  /** Counts and reports a shed message, and returns the error for its sender. */
  shed(agent: string, peer: string, priority: Priority = 'normal', what = agent): MeshError {
    const { counters, coalescer, emit } = this.#components
    counters.shed++
    coalescer.note(`shed ${priority} ${peer} ${agent}`, 0, (count) =>
      emit({ kind: 'shed', agent, priority, count, peer })
    )
    return new MeshError(
      'ERR_OVERLOADED',
      `${what} is overloaded and is rejecting ${priority}-priority work. Retry later.`
    )
  }
}
