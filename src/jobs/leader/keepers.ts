/** Reaches the workers that keep the handlers of parked jobs in memory. */

import type { CallOf, Keeper } from '../../../protocols/replicated-jobs/messages.ts'
import { sleep } from '../../base/deadline.ts'
import { hasCode } from '../../delivery/failures.ts'
import { mayHandle } from '../../routing/core/candidates.ts'
import { admits, type Member } from '../../routing/core/target-group.ts'
import type { Scheduler } from '../core/scheduler.ts'
import type { JobSend } from './job-send.ts'
import type { Term } from './term.ts'
import type { WorkerRoster } from './worker-roster.ts'

/** After this many transmissions without a start, a keeper counts as unreachable. */
const MAX_MISSES = 2
/** The `discard` calls to one worker that are open, and that wait. */
const MAX_OPEN = 32
const MAX_QUEUED = 131_072
const RETRY = { ms: 2_000, times: 150 }

interface KeepersComponents extends Term {
  readonly roster: WorkerRoster
  readonly scheduler: Scheduler
}

type Discard = CallOf<'discard'>

/** A kept handler may hold a lock or a permit, so its worker gets either the job or a `discard`. */
export class Keepers {
  /** By row, the workers that have asked for a job with `wake`. They get it even if they must replay it. */
  readonly wakers: Map<number, Keeper> = new Map()
  readonly #components: KeepersComponents
  readonly #discards = new Map<string, Discard[]>()
  #stopped = false

  constructor(components: KeepersComponents) {
    this.#components = components
  }

  /** Whether the worker has left a pool that has other workers. */
  isReplaced(agent: string, peer: string): boolean {
    const { sending, roster } = this.#components
    return sending.router.group(agent)?.targets.has(peer) === false && !roster.silent.has(peer)
  }

  /** Where a kept job goes. It waits for a worker that a new leader has not heard of yet. */
  routeOf({ template, kept, setbacks }: JobSend): Member | 'wait' | 'elsewhere' | undefined {
    const { clock, router, links } = this.#components.sending
    const [peer] = kept!
    const now = clock.monotonic()
    const targets = router.group(template.name)?.targets
    const member = targets?.get(peer)?.members.find((one) => mayHandle(one, template.operation, now))
    if (targets === undefined || (targets.size === 1 && targets.has(peer))) return member
    if (member === undefined) return this.#components.roster.silent.has(peer) ? 'wait' : 'elsewhere'
    const isReachable = admits(member.target, now, undefined) && !links.reconnections.isReconnecting(peer)
    return isReachable && (setbacks?.misses ?? 0) < MAX_MISSES ? member : 'elsewhere'
  }

  /** The job no longer belongs to its keeper. Without `isEnded`, that worker knows it already. */
  release(send: JobSend, isEnded?: boolean): void {
    const { row, kept, template, id, time } = send
    if (kept === undefined) return
    send.kept = undefined
    this.wakers.delete(row)
    this.#components.scheduler.hasten(row, send.skipsRetry ? 'early' : undefined)
    if (isEnded !== undefined) this.discard(kept, { agent: template.name, id, time }, isEnded)
  }

  discard([peer, attempt]: Keeper, job: Pick<Discard, 'agent' | 'id' | 'time'>, isEnded: boolean): void {
    const queue = this.#discards.get(peer)
    const call = { op: 'discard', ...job, attempt, isEnded } as const
    if (queue === undefined) void this.#deliver(peer, [call])
    else if (queue.length < MAX_QUEUED) queue.push(call)
  }

  async #deliver(peer: string, queue: Discard[]): Promise<void> {
    const { clock, channel, sending, roster } = this.#components
    const { self, links, router, limits } = sending
    const mayBeAlive = ({ agent }: Discard): boolean =>
      peer === self ||
      links.helloOf(peer) !== undefined ||
      links.reconnections.isReconnecting(peer) ||
      roster.silent.has(peer) ||
      router.group(agent)?.targets.has(peer) === true
    this.#discards.set(peer, queue)
    for (let failures = 0; queue.length > 0 && failures < RETRY.times && !this.#stopped; ) {
      const calls = queue.splice(-MAX_OPEN).filter(mayBeAlive)
      try {
        await Promise.all(calls.map((call) => channel.call(peer, call, undefined, limits.deliveryTimeout)))
      } catch (error) {
        if (hasCode(error, 'ERR_UNSUPPORTED')) break
        failures++
        queue.push(...calls)
        await sleep(clock, RETRY.ms)
      }
    }
    this.#discards.delete(peer)
  }

  stop(): void {
    this.#stopped = true
  }
}
