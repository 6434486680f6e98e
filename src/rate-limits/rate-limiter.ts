/** Drives one rate limit: connects its state machine to timers and `acquire()` promises. */

import { MeshError } from '../../protocols/errors.ts'
import { PROMISE } from '../../protocols/rate-limits/constants.ts'
import type { RateEntry, RateMessage } from '../../protocols/rate-limits/messages.ts'
import { aborted } from '../base/deadline.ts'
import type { Clock, Timer } from '../base/ports.ts'
import { Wakeup } from '../base/wakeup.ts'
import { LeaseBucket } from './core/lease-bucket.ts'
import type { LeaseEffect, LeaseInput } from './core/lease-types.ts'
import type { Acquired, AcquireOptions, RateLimit, RateLimitEvent } from './types.ts'

export interface RateLimiterComponents {
  self: string
  clock: Clock
  send: (to: string, message: RateMessage) => void
  /** Announces this node's participation. Resolves once the node has joined and all live members have it. */
  announce: (id: string, entry: RateEntry) => Promise<void>
  emit: (event: RateLimitEvent) => void
}

interface Waiting {
  key: string
  resolve: (acquired: Acquired) => void
  reject: (error: unknown) => void
  timer: Timer | undefined
  signal: AbortSignal | undefined
  abort: (() => void) | undefined
}

type Definition = Omit<RateLimit, 'ready'>

/** Limit on both keys and waiting requests. */
const MAX_ENTRIES = 10_000
/** How long a failed node keeps its share. Most partitions heal sooner. */
const FORGET_AFTER_MS = 600_000

export class RateLimiter {
  readonly definition: Definition
  readonly ready: Promise<void>
  readonly #components: RateLimiterComponents
  readonly #machine: LeaseBucket
  #entry: RateEntry
  readonly #waiting = new Map<number, Waiting>()
  readonly #ready = Promise.withResolvers<void>()
  /** Non-waiting requests deferred until `ready`, which would otherwise be refused wrongly. Undefined afterwards. */
  #early: (() => void)[] | undefined
  #ticket = 0
  readonly #wakeup: Wakeup
  #settling: Timer | undefined
  #closed = false

  constructor(components: RateLimiterComponents, definition: Definition) {
    this.#components = components
    this.definition = definition
    this.ready = this.#ready.promise
    // Awaiting `ready` is optional.
    this.ready.catch(() => {})
    const { id, capacity, refillRate, burst, distributed: shared } = definition
    const { self, clock } = components
    const bounds = { keys: MAX_ENTRIES, waiting: MAX_ENTRIES, forgetAfter: FORGET_AFTER_MS }
    // The creation time distinguishes this run from earlier ones without stored state.
    const life = Math.floor(clock.now())
    const declared = { capacity, refillRate, burst }
    this.#entry = { ...declared, life }
    this.#machine = new LeaseBucket({ self, life, id, definition: declared, shared, ...bounds }, clock.monotonic())
    this.#wakeup = new Wakeup(
      clock,
      () => this.#machine.wakeAt,
      () => this.handle({ kind: 'tick' })
    )
    if (shared) this.#early = []
    else this.#ready.resolve()
  }

  /** Joins a distributed limit. `alone` means that the mesh has no other node. */
  join(alone: boolean): void {
    const announced = this.#announce()
    if (alone) {
      // Avoid an unhandled rejection if the node stops first.
      announced.catch(() => {})
      this.#settle()
      return
    }
    const { clock } = this.#components
    announced.then(
      () => {
        // Wait out the pledges of this node's previous run, and those made before peers knew of it.
        if (!this.#closed) this.#settling = clock.after(PROMISE, () => this.#settle())
      },
      () => {}
    )
  }

  #settle(): void {
    this.handle({ kind: 'settle' })
    const early = this.#early ?? []
    this.#early = undefined
    for (const ask of early) ask()
    this.#ready.resolve()
  }

  #announce(changes?: Partial<RateEntry>): Promise<void> {
    const fields = Object.entries({ ...this.#entry, ...changes }).filter(([, value]) => value !== undefined)
    this.#entry = Object.fromEntries(fields) as unknown as RateEntry
    return this.#components.announce(this.definition.id, this.#entry)
  }

  acquire(tokens: number, { key = '', wait = false, signal, timeout }: AcquireOptions): Promise<Acquired> {
    const { promise, resolve, reject } = Promise.withResolvers<Acquired>()
    if (signal?.aborted) {
      reject(aborted(signal))
      return promise
    }
    const ticket = ++this.#ticket
    const waiting: Waiting = { key, resolve, reject, timer: undefined, signal, abort: undefined }
    this.#waiting.set(ticket, waiting)
    if (this.#early === undefined || wait) this.handle({ kind: 'acquire', ticket, key, tokens, wait })
    else this.#askLater(ticket, () => this.handle({ kind: 'acquire', ticket, key, tokens, wait }))
    if (!this.#waiting.has(ticket)) return promise
    if (timeout !== undefined && timeout < Number.POSITIVE_INFINITY) {
      const late = (): void =>
        this.#giveUp(
          ticket,
          new MeshError('ERR_TIMEOUT', `Timed out after ${timeout} ms waiting for rate-limit tokens.`)
        )
      waiting.timer = this.#components.clock.after(timeout, late)
    }
    if (signal !== undefined) {
      waiting.abort = () => this.#giveUp(ticket, aborted(signal))
      signal.addEventListener('abort', waiting.abort, { once: true })
    }
    return promise
  }

  #askLater(ticket: number, ask: () => void): void {
    if (this.#early!.length >= MAX_ENTRIES) this.#apply({ kind: 'full', ticket })
    else this.#early!.push(() => this.#waiting.has(ticket) && ask())
  }

  handle(input: LeaseInput): void {
    if (this.#closed) return
    const effects: LeaseEffect[] = []
    this.#machine.handle(input, this.#components.clock.monotonic(), effects)
    for (const effect of effects) this.#apply(effect)
    this.#wakeup.arm()
  }

  #apply(effect: LeaseEffect): void {
    const { id } = this.definition
    switch (effect.kind) {
      case 'send':
        this.#components.send(effect.to, effect.message)
        break
      case 'end':
        this.#take(effect.ticket)?.resolve({ granted: effect.granted, remaining: effect.remaining })
        break
      case 'full':
        this.#take(effect.ticket)?.reject(
          new MeshError(
            'ERR_QUEUE_FULL',
            `Rate limit "${id}" has too many waiting requests or active keys. Wait for earlier calls, or use fewer keys.`
          )
        )
        break
      case 'pledged':
        this.#announce({ among: effect.among }).catch(() => {})
        break
      case 'announce':
        this.#announce({ reserved: effect.reserved, reach: effect.reach }).catch(() => {})
        break
      case 'quota':
        this.#components.emit({ kind: 'rate-limit-changed', id, ...effect.quota })
        break
      case 'stalled': {
        const { count, reach: most } = effect
        const message = `Requests for more than ${most} tokens are waiting. ${shortfall(id, most)}`
        this.#components.emit({ kind: 'rate-limit-stalled', id, count, most, message })
        break
      }
      case 'unreachable': {
        const { tokens, reach: most } = effect
        const message = `Gave up waiting for ${tokens} tokens. ${shortfall(id, most)}`
        this.#take(effect.ticket)?.reject(new MeshError('ERR_LIMIT', message, { details: { id, most } }))
        break
      }
    }
  }

  #giveUp(ticket: number, error: MeshError): void {
    const waiting = this.#take(ticket)
    if (waiting === undefined) return
    waiting.reject(error)
    this.handle({ kind: 'cancel', ticket, key: waiting.key })
  }

  #take(ticket: number): Waiting | undefined {
    const waiting = this.#waiting.get(ticket)
    if (waiting === undefined) return undefined
    this.#waiting.delete(ticket)
    waiting.timer?.cancel()
    if (waiting.abort !== undefined) waiting.signal?.removeEventListener('abort', waiting.abort)
    return waiting
  }

  /** Rejects all waiting requests with `error`. */
  close(error: MeshError): void {
    this.#closed = true
    this.#wakeup.stop()
    this.#settling?.cancel()
    for (const ticket of [...this.#waiting.keys()]) this.#take(ticket)?.reject(error)
    this.#ready.reject(error)
  }
}

function shortfall(id: string, most: number): string {
  return (
    `Rate limit "${id}" can grant at most ${most} at once, because nodes that share it are unreachable or declare ` +
    'a lower quota. Request fewer tokens at a time.'
  )
}
