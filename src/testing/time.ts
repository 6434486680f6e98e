/** Virtual time: a discrete-event scheduler and the per-node clocks built on it. */

import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks'
import { MeshError } from '../../protocols/errors.ts'
import { ROOT_SCOPE } from '../base/async-scope.ts'
import type { Clock, Timer } from '../base/ports.ts'
import { keepMicrotasksRunning, nextTurn, pollWhile } from './event-loop.ts'
import { EventQueue, type Scheduled } from './event-queue.ts'

/** The wall-clock time at which every simulation starts. */
const START_TIME = Date.UTC(2026, 0, 1)
/** Real time for which `run` waits for outside work, such as key generation or file I/O, once no event is scheduled. */
const GRACE_MS = 250

/** A node's clock. None of its timers fires after `stop`. */
export interface StoppableClock extends Clock {
  stop(): void
  /** Moves the wall clock by `ms`. Timers are not affected. */
  shift(ms: number): void
  /** Holds back timers and `whenRunning` callbacks. `resume` runs them in order, one per event. */
  pause(): void
  resume(): void
  readonly paused: boolean
  /** Runs `fn` now, or after the pause. */
  whenRunning(fn: () => void): void
}

/** Controls how far time advances automatically. */
export interface AutoAdvance {
  /** The remaining virtual ms of automatic advance. Negative if nothing is waiting. */
  remaining(): number
  /** Reports that time has advanced automatically by `ms`. */
  passed(ms: number): void
  /** Reports that outside code scheduled an event while time was paused. */
  scheduled(): void
}

/**
 * Time moves only during an explicit advance or while callers wait. Events run one by one in time order, and all
 * microtasks finish between two events. An explicit advance suspends the automatic one.
 */
export class VirtualTime {
  autoAdvance: AutoAdvance | undefined
  readonly #queue = new EventQueue()
  readonly #simulationContext = new AsyncLocalStorage<true>()
  /** Handlers run inside the simulation, with no other store. */
  readonly #scope = ROOT_SCOPE.runInAsyncScope(() =>
    this.#simulationContext.run(true, () => new AsyncResource('Simulation'))
  )
  #now = 0
  #nextOrder = 0
  #advancing = false
  #flowing = false

  constructor() {
    keepMicrotasksRunning()
  }

  /** ms since the simulation began. */
  get now(): number {
    return this.#now
  }

  /** Whether the calling code runs in the async context of a simulated event. */
  get inSimulation(): boolean {
    return this.#simulationContext.getStore() === true
  }

  at(time: number, run: () => void): Timer {
    const event: Scheduled = { at: Math.max(time, this.#now), order: this.#nextOrder++, run }
    this.#queue.push(event)
    if (!this.#advancing && !this.#flowing) {
      this.autoAdvance?.scheduled()
      this.flow()
    }
    return {
      cancel() {
        event.run = undefined
      }
    }
  }

  /** Creates a node's clock. `ahead` is its wall-clock skew in ms. */
  clock(ahead = 0): StoppableClock {
    let alive = true
    let offset = ahead
    let paused = false
    const held: (() => void)[] = []
    const whenRunning = (fn: () => void): void => {
      if (paused || held.length > 0) held.push(fn)
      else fn()
    }
    const guarded = (fn: () => void) => () => {
      if (alive) whenRunning(fn)
    }
    const release = (): void => {
      if (paused || held.length === 0) return
      this.at(this.#now, release)
      held.shift()!()
    }
    return {
      get paused() {
        return paused
      },
      pause: () => {
        paused = alive
      },
      resume: () => {
        paused = false
        this.at(this.#now, release)
      },
      whenRunning,
      now: () => START_TIME + Math.floor(this.#now + offset),
      shift: (ms) => {
        offset += ms
      },
      monotonic: () => this.#now,
      after: (ms, fn) => {
        // A timer that is held back by a pause can still be cancelled.
        let cancelled = false
        const timer = this.at(
          this.#now + Math.max(ms, 0),
          guarded(() => cancelled || fn())
        )
        return {
          cancel() {
            cancelled = true
            timer.cancel()
          }
        }
      },
      scope: this.#scope,
      endOfIteration: (fn) => void this.at(this.#now, guarded(fn)),
      stop: () => {
        alive = paused = false
        held.length = 0
      }
    }
  }

  /** Advances time by `ms`. Rejects if an event throws, which in production would end the process. */
  advance(ms: number): Promise<void> {
    return this.#exclusively(async () => {
      const end = this.#now + ms
      await nextTurn()
      while (this.#step(end)) await nextTurn()
      this.#now = end
    })
  }

  /**
   * Advances time until `promise` settles. Rejects with `ERR_TIMEOUT` after `limit` virtual ms or when no event
   * remains.
   */
  run<T>(promise: Promise<T>, limit: number): Promise<T> {
    let pending = true
    const done = () => {
      pending = false
    }
    promise.then(done, done)
    return this.#exclusively(async () => {
      const end = this.#now + limit
      for (await nextTurn(); pending; await nextTurn()) {
        if (this.#step(end)) continue
        if (this.#queue.peek() === undefined) await pollWhile(() => pending, GRACE_MS)
        if (pending)
          throw new MeshError(
            'ERR_TIMEOUT',
            `The promise had not settled at ${this.#now.toFixed(1)} ms of virtual time, and no event is due before the limit at ${end.toFixed(1)} ms.`
          )
      }
      return promise
    })
  }

  /** Starts the automatic advance. Call it when a caller begins to wait. */
  flow(): void {
    const { autoAdvance } = this
    if (autoAdvance === undefined || this.#flowing || this.#advancing || autoAdvance.remaining() < 0) return
    this.#flowing = true
    // An error thrown by an event stays unhandled and ends the process, as in production.
    void this.#simulationContext.run(true, () => this.#flow(autoAdvance))
  }

  /** Yields one iteration first, so that a caller that has just advanced time can advance it again. */
  async #flow(autoAdvance: AutoAdvance): Promise<void> {
    try {
      for (await nextTurn(); !this.#advancing; await nextTurn()) {
        const from = this.#now
        if (!this.#step(from + autoAdvance.remaining())) return
        autoAdvance.passed(this.#now - from)
      }
    } finally {
      this.#flowing = false
    }
  }

  /** The caller has entered the simulation's context for its whole loop, because entering it copies every store. */
  #step(end: number): boolean {
    for (let next = this.#queue.peek(); next !== undefined && next.at <= end; next = this.#queue.peek()) {
      this.#queue.pop()
      if (next.run === undefined) continue
      this.#now = next.at
      next.run()
      return true
    }
    return false
  }

  async #exclusively<T>(work: () => Promise<T>): Promise<T> {
    if (this.#advancing)
      throw new MeshError(
        'ERR_CONFIG',
        'Virtual time is already advancing. Await the earlier advance() or run() first.'
      )
    this.#advancing = true
    try {
      return await this.#simulationContext.run(true, work)
    } finally {
      this.#advancing = false
      this.flow()
    }
  }
}
