/** Serves the long polls behind watches, locks and elections. */

import { FOLLOW_BYTES, POLL } from '../../../protocols/consensus/constants.ts'
import type { CallBody, FollowedEntry } from '../../../protocols/consensus/messages.ts'
import { pack, unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Due } from '../../base/core/collections/deadline-heap.ts'
import type { Clock } from '../../base/ports.ts'
import { TimerQueue } from '../../base/timer-queue.ts'
import { lockChanged, lockOfQuery } from '../core/state/lock-changes.ts'
import { partOfSnapshot } from '../core/state/replicated-state.ts'
import type { Replica } from '../replica/replica.ts'
import type { Applied, Followed } from '../replica/types.ts'

/** Receives a long poll's outcome. */
export interface Waiter {
  /** Whether the client's response queue is full. */
  readonly full: boolean
  opened(close: () => void): void
  done(index: number, value: Uint8Array): void
  failed(error: unknown): void
}

type Await = Extract<CallBody, { op: 'await' }>
type Follow = Extract<CallBody, { op: 'follow' }>

interface Open extends Due {
  readonly waiter: Waiter
  /** The part or lock whose changes affect the result. */
  concern: string
  /** The next index of a `follow` call. */
  from: number
  readonly call: Await | Follow
  unfollow: () => void
}

/** A call is answered when something changes, or after `POLL` ms. */
export class LongPolls {
  readonly #replica: Replica
  readonly #clock: Clock
  readonly #timerQueue: TimerQueue<Open>
  readonly #open = new Set<Open>()
  readonly #leave: () => void
  /** Set while `await` calls are open. */
  #unfollow: (() => void) | undefined

  constructor(replica: Replica, clock: Clock) {
    this.#replica = replica
    this.#clock = clock
    this.#timerQueue = new TimerQueue(clock, (open) => this.#expire(open))
    this.#leave = replica.onChange(() => this.#check())
  }

  /** Answers once a query's result differs from the caller's. Only the leader serves it. */
  await(call: Await, waiter: Waiter): void {
    const open = this.#opening(waiter, call, 0)
    if (this.#changed(open, call)) return
    open.concern = pollKeyOf(call)
    this.#add(open)
    this.#unfollow ??= this.#replica.follow(this.#replica.applied + 1, (followed) => {
      this.#check('snapshot' in followed ? undefined : changedBy(followed.applied))
    })
  }

  /** Answers with a part's commands from an index on. */
  follow(call: Follow, waiter: Waiter): void {
    const open = this.#opening(waiter, call, Math.max(1, call.from))
    this.#add(open)
    open.unfollow = this.#replica.follow(open.from, (followed) => this.#followed(open, call, followed))
  }

  stop(): void {
    this.#timerQueue.stop()
    this.#leave()
    this.#unfollow?.()
    const stopped = new MeshError('ERR_STOPPED', 'the node is stopped')
    for (const { waiter, unfollow } of this.#open) {
      unfollow()
      waiter.failed(stopped)
    }
    this.#open.clear()
  }

  #opening(waiter: Waiter, call: Await | Follow, from: number): Open {
    return { waiter, concern: '', call, from, at: this.#clock.monotonic() + POLL, slot: -1, unfollow: () => {} }
  }

  #add(open: Open): void {
    this.#open.add(open)
    this.#timerQueue.add(open)
    open.waiter.opened(() => this.#end(open))
  }

  #end(open: Open): void {
    this.#open.delete(open)
    this.#timerQueue.remove(open)
    open.unfollow()
  }

  #expire(open: Open): void {
    this.#end(open)
    const { waiter, call, from } = open
    if (call.op !== 'follow') waiter.done(0, call.known)
    // This replica may be removed or partitioned, so send the client elsewhere.
    else if (this.#replica.status().leader === undefined) waiter.failed(noLeaderError())
    else waiter.done(from, NOTHING)
  }

  /** Re-evaluates the polls affected by `changed`, or all of them. */
  #check(changed?: ReadonlySet<string>): void {
    if (changed?.size === 0) return
    let awaited = false
    for (const open of this.#open) {
      if (open.call.op === 'follow') continue
      if ((changed === undefined || changed.has(open.concern)) && this.#changed(open, open.call)) this.#end(open)
      else awaited = true
    }
    if (awaited) return
    this.#unfollow?.()
    this.#unfollow = undefined
  }

  /** Returns whether the poll was answered or failed. */
  #changed({ waiter }: Open, { part, question, known }: Await): boolean {
    try {
      if (this.#replica.status().role !== 'leader')
        throw new MeshError('ERR_NOT_LEADER', 'this replica is not the leader')
      if (waiter.full) throw tooManyWaiters()
      const value = pack(this.#replica.query(part, unpack(question)))
      if (Buffer.compare(value, known) === 0) return false
      waiter.done(this.#replica.applied, value)
    } catch (error) {
      waiter.failed(error)
    }
    return true
  }

  #followed(open: Open, { part, bytes }: Follow, followed: Followed): void {
    if (!this.#open.has(open)) return
    const { waiter } = open
    try {
      if (waiter.full) throw tooManyWaiters()
      if ('snapshot' in followed) {
        const { index, snapshot } = followed
        waiter.done(index + 1, pack([[index, partOfSnapshot(snapshot, part)]]))
      } else {
        const { entries, next } = entriesOf(followed, part, Math.max(1, Math.min(bytes, FOLLOW_BYTES)))
        open.from = next
        if (entries.length === 0) return
        waiter.done(next, pack([null, ...entries]))
      }
    } catch (error) {
      waiter.failed(error)
    }
    this.#end(open)
  }
}

const NOTHING = pack([null])

/** The client retries after this error. */
export function tooManyWaiters(): MeshError {
  return new MeshError('ERR_QUEUE_FULL', 'too many large responses are queued')
}

function noLeaderError(): MeshError {
  return new MeshError('ERR_NOT_LEADER', 'this replica has no leader')
}

/** Lock polls watch a single lock, so that the renewals of many waiters do not wake each other. */
function pollKeyOf({ part, question }: Await): string {
  return part === 'locks' ? `lock ${lockOfQuery(unpack(question))}` : part
}

function changedBy(applied: readonly Applied[]): Set<string> {
  const changed = new Set<string>()
  for (const one of applied) {
    const lock = lockChanged(one)
    if (lock !== undefined) changed.add(`lock ${lock}`)
    if (one.part !== 'locks') changed.add(one.part)
  }
  return changed
}

/** Returns the part's successful commands up to a size limit, and the next index. */
function entriesOf(
  { applied, index }: Extract<Followed, { applied: unknown }>,
  wanted: string,
  maxBytes: number
): { entries: FollowedEntry[]; next: number } {
  const entries: FollowedEntry[] = []
  let bytes = 0
  for (const { index: at, term, part, body, outcome } of applied) {
    if (part !== wanted || !outcome.ok) continue
    if (bytes >= maxBytes) return { entries, next: entries.at(-1)![0] + 1 }
    const record = pack([body, outcome.value])
    bytes += record.length
    entries.push([at, term, record])
  }
  return { entries, next: index + 1 }
}
