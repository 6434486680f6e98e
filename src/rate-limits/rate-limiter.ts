/** Drives one rate limit: connects its state machine to timers, the store and `acquire()` promises. */

import { MeshError } from '../../protocols/errors.ts'
import type { CopyHolder } from '../../protocols/overlay/stored-copies.ts'
import { ENTRY_PREFIX } from '../../protocols/rate-limits/constants.ts'
import type { RateEntry, RateMessage } from '../../protocols/rate-limits/messages.ts'
import { abortable, aborted, handled, sleep, withDeadline } from '../base/deadline.ts'
import type { Clock, Timer } from '../base/ports.ts'
import { Wakeup } from '../base/wakeup.ts'
import { holderAway, type StoredCopies } from '../membership/stored-copies.ts'
import type { Membership } from '../membership/types.ts'
import { LeaseBucket } from './core/lease-bucket.ts'
import type { LeaseEffect, LeaseInput } from './core/lease-types.ts'
import { fillTimeOf, refillTimeOf } from './core/quotas.ts'
import type { Limit, StoredBuckets } from './stored-buckets.ts'
import type { StoredCount } from './stored-count.ts'
import type { Acquired, AcquireOptions, RateLimit, RateLimitEvent } from './types.ts'

export interface RateLimiterComponents {
  clock: Clock
  membership: Membership
  stored: StoredBuckets
  storedCount: StoredCount
  copies: StoredCopies
  /** Whether another live participant has the newest buckets. */
  isServed: () => boolean
  send: (to: string, message: RateMessage) => void
  emit: (event: RateLimitEvent) => void
}

interface Waiting {
  key: string
  options: AcquireOptions
  resolve: (acquired: Acquired) => void
  reject: (error: unknown) => void
  timer: Timer | undefined
  abort: (() => void) | undefined
}

type Definition = Omit<RateLimit, 'ready'>

const BOUNDS = {
  keys: 5_000_000,
  waiting: 1_000_000,
  waitingPerKey: 10_000,
  /** Most partitions heal sooner. */
  forgetAfter: 600_000
} as const
/** The default timeout of a call without `wait`. It outlasts the detection of a silent owner. */
const ANSWER_TIMEOUT_MS = 30_000
/** How long a participant that stops looks for a successor whose entry is still on its way. */
const SUCCESSOR_MS = 1_000
/** A stop may lose a bucket that would be full within this time, so a limit per second or per minute never fails it. */
const NEGLIGIBLE_REFILL_MS = 60_000
/** A changed bucket is stored after this long. */
const STORE_DELAY_MS = 1_000
/** How long a call without a timeout waits for the node that stores the limit, and how often that is checked. */
const HOLDER_WAIT_MS = 15_000
const HOLDER_POLL_MS = 250
const CROWDED_POLL_MS = 1_000

export class RateLimiter {
  readonly definition: Definition
  readonly #components: RateLimiterComponents
  readonly #machine: LeaseBucket
  readonly #waiting = new Map<number, Waiting>()
  readonly #wakeup: Wakeup
  readonly #closing = new AbortController()
  #entry: RateEntry
  #ticket = 0
  /** Undefined until it is asked for, and after it has become outdated. */
  #ready: PromiseWithResolvers<void> | undefined
  /** Orders `#ready` among the waiting calls. */
  #readyTicket = 0
  /** The reason for which new calls are rejected. */
  #refusal: Error | undefined
  /** The condition that `drain` waits for. */
  #awaited: { isMet: () => boolean; resolve: () => void } | undefined
  #isRestored = false
  #hasSettled = false
  /** Whether the node has been in the mesh since it last began to settle. */
  #hasJoined = false
  #attempts = 0
  #saving: Promise<void> | undefined
  #hasSaveFailed = false
  /** Set from a change of a bucket until that is stored. */
  #storeTimer: Timer | undefined
  #holderTimer: Timer | undefined

  constructor(components: RateLimiterComponents, definition: Definition) {
    this.#components = components
    this.definition = definition
    const { id, capacity, refillRate, burst } = definition
    const { membership, clock } = components
    // The creation time distinguishes this run from earlier ones without stored state.
    const life = Math.floor(clock.now())
    const declared = { capacity, refillRate, burst }
    this.#entry = { ...declared, life, since: life, joining: true, durable: components.stored.isDurable || undefined }
    const options = { self: membership.self.peer, life, id, definition: declared, ...BOUNDS }
    this.#machine = new LeaseBucket({ ...options, wallTime: () => clock.now() }, clock.monotonic())
    this.#wakeup = new Wakeup(
      clock,
      () => this.#machine.wakeAt,
      () => this.handle({ kind: 'tick' })
    )
  }

  /** Whether the limit takes part in the protocol. */
  get isShared(): boolean {
    return this.definition.distributed && this.#isRestored && !this.#closing.signal.aborted
  }

  /** Whether another node may have newer buckets. Storing the table now would make it look like the newest. */
  get #mayBeOutdated(): boolean {
    return this.definition.distributed && !this.#hasSettled && !this.#machine.table.isInformed
  }

  get #asStored(): Limit {
    return { ...this.definition, reserved: (this.#hasNewestBuckets && this.#entry.reserved) || [] }
  }

  get #hasNewestBuckets(): boolean {
    return !this.#mayBeOutdated && this.#machine.table.hasHistory
  }

  /** After it has rejected with `ERR_NOT_JOINED` or `ERR_TIMEOUT`, the next read starts a new wait. */
  get ready(): Promise<void> {
    const crowding = this.#crowding()
    if (crowding !== undefined) return handled(Promise.reject(crowding))
    if (this.#ready !== undefined) return this.#ready.promise
    const ready = Promise.withResolvers<void>()
    // Awaiting it is optional.
    ready.promise.catch(() => {})
    this.#ready = ready
    this.#readyTicket = ++this.#ticket
    if (this.#refusal !== undefined) ready.reject(this.#refusal)
    else if (this.#machine.isReady) ready.resolve()
    else {
      this.#whenJoined()?.catch((error: Error) => {
        ready.reject(error)
        if (this.#ready === ready) this.#ready = undefined
      })
    }
    return ready.promise
  }

  /** The buckets of a distributed limit that are neither stored nor on another node, and are not about to be full. */
  get unsaved(): number {
    const { isKeptElsewhere, table } = this.#machine
    const isStored = this.#components.stored.isDurable && !this.#hasSaveFailed
    if (!this.definition.distributed || isStored || isKeptElsewhere) return 0
    if (Math.round(fillTimeOf(table.quota)) <= NEGLIGIBLE_REFILL_MS) return 0
    const negligible = (table.quota.refillRate * NEGLIGIBLE_REFILL_MS) / 1_000
    const unstored = table.buckets().filter(([key]) => table.unstored?.has(key) ?? true)
    return unstored.reduce((count, [, used]) => (used > negligible ? count + 1 : count), 0)
  }

  /** Restores the stored buckets. A distributed limit then calls `share`, which passes it the other participants. */
  start(share: () => void): void {
    const begin = (): void => {
      if (this.#closing.signal.aborted) return
      this.#isRestored = true
      // A bucket that fills within the delay would be stored in vain.
      if (this.#components.stored.isDurable && fillTimeOf(this.definition) > STORE_DELAY_MS)
        this.#machine.table.changed = new Set()
      if (!this.definition.distributed) this.handle({ kind: 'settle' })
      else {
        this.handle({ kind: 'recover', count: this.#components.storedCount.count })
        share()
        void this.#settle()
      }
    }
    if (!this.#components.stored.has(this.definition.id)) begin()
    else this.#restore().then(begin, (error: Error) => this.close(error))
  }

  async #restore(): Promise<void> {
    for await (const page of this.#components.stored.read(this.definition)) this.handle({ kind: 'restore', ...page })
  }

  /** Once every live member has this node's entry, the node also has the entries of all earlier participants. */
  async #settle(): Promise<void> {
    const { membership, clock } = this.#components
    const { signal } = this.#closing
    const attempt = ++this.#attempts
    try {
      if (!membership.isJoined || membership.crowded) {
        // A node that joins must not take over from the owner that it finds.
        this.#unsettle(Number.MAX_SAFE_INTEGER)
        await this.#awaitWholeView(signal)
        this.#unsettle(Math.floor(clock.now()))
      } else this.#announce()
      this.#hasJoined = true
      this.checkJoined()
      await membership.announced(this.#announce(), { signal })
      this.#settleUnlessHeld(attempt, [])
    } catch {
      // The limit was removed, or the node has stopped.
    }
  }

  /**
   * A node that settles without the newest buckets would grant tokens again, so it waits while another node only stores them.
   * `tickets` has the latest ticket at each earlier check, which tells how long the calls have waited.
   */
  #settleUnlessHeld(attempt: number, tickets: number[]): void {
    if (attempt !== this.#attempts || this.#closing.signal.aborted) return
    const holder = this.#awaitedHolder()
    if (holder === undefined) {
      this.#hasSettled = true
      this.handle({ kind: 'settle' })
      if (this.#entry.joining) this.#announce({ joining: undefined })
      return
    }
    if (tickets.push(this.#ticket) > HOLDER_WAIT_MS / HOLDER_POLL_MS) this.#failUpTo(tickets.shift()!, holder)
    this.#holderTimer?.cancel()
    this.#holderTimer = this.#components.clock.after(HOLDER_POLL_MS, () => this.#settleUnlessHeld(attempt, tickets))
  }

  #awaitedHolder(): CopyHolder | undefined {
    if (!this.isShared || this.#hasNewestBuckets) return undefined
    const { copies, stored, isServed } = this.#components
    const holder = copies.holderOf(ENTRY_PREFIX + this.definition.id)
    return holder === undefined || holder.asOf <= stored.savedAt(this.definition.id) || isServed() ? undefined : holder
  }

  #holderAway(holder: CopyHolder): MeshError {
    return holderAway(`rate limit "${this.definition.id}"`, holder)
  }

  #failUpTo(last: number, holder: CopyHolder): void {
    const error = this.#holderAway(holder)
    for (const [ticket, { options }] of this.#waiting) {
      if (ticket > last) break
      if (options.timeout === undefined) this.#giveUp(ticket, error)
    }
    if (this.#readyTicket > last) return
    this.#ready?.reject(error)
    this.#ready = undefined
  }

  #unsettle(since: number): void {
    this.#announce({ since })
    this.handle({ kind: 'unsettle', since })
  }

  /** Stops granting if the node has lost the mesh or its view is full. Calls without a timeout of their own fail unless it returns soon. */
  checkJoined(): void {
    const { isJoined, crowded } = this.#components.membership
    if (!this.#hasJoined || (isJoined && !crowded)) return
    this.#hasJoined = false
    void this.#settle()
    // A pending `ready` keeps waiting, and the next read gets a new promise in any case.
    const outdated = this.#ready
    this.#ready = undefined
    if (outdated !== undefined) this.ready.then(outdated.resolve, outdated.reject)
    const tickets = [...this.#waiting].filter(([, { options }]) => options.timeout === undefined)
    this.#whenJoined()?.catch((error: Error) => {
      for (const [ticket] of tickets) this.#giveUp(ticket, error)
    })
  }

  /** A full view may lack participants, and each group of them that know each other would grant the whole quota. */
  #crowding(): MeshError | undefined {
    const { id, distributed } = this.definition
    if (!distributed || !this.#components.membership.crowded) return undefined
    const message = `Distributed rate limit "${id}" grants nothing on this node, because its view may lack nodes that share the limit. Raise limits.members on this node, or on the nodes that it is connected to.`
    return new MeshError('ERR_LIMIT', message, { details: { id, key: 'limits.members' } })
  }

  /** Waits until the node has joined and its view has room for the whole mesh. Calls fail while the view is full. */
  async #awaitWholeView(signal: AbortSignal): Promise<void> {
    const { membership, clock } = this.#components
    do {
      const error = this.#crowding()
      if (error === undefined) await membership.whenJoined({ timeout: Number.POSITIVE_INFINITY, signal })
      else {
        for (const ticket of [...this.#waiting.keys()]) this.#giveUp(ticket, error)
        this.#ready?.reject(error)
        this.#ready = undefined
        await abortable(sleep(clock, CROWDED_POLL_MS), signal)
      }
    } while (membership.crowded || !membership.isJoined)
  }

  #whenJoined(timeout?: number): Promise<void> | undefined {
    return this.definition.distributed ? this.#components.membership.whenJoined({ timeout }) : undefined
  }

  /** Returns the version of the entry. */
  #announce(changes?: Partial<RateEntry>): number {
    this.#closing.signal.throwIfAborted()
    const informed = this.#hasNewestBuckets || undefined
    const fields = Object.entries({ ...this.#entry, informed, ...changes }).filter(([, value]) => value !== undefined)
    this.#entry = Object.fromEntries(fields) as unknown as RateEntry
    return this.#components.membership.set(ENTRY_PREFIX + this.definition.id, this.#entry)
  }

  acquire(tokens: number, options: AcquireOptions): Promise<Acquired> {
    const { key = '', wait = false, signal, timeout = wait ? Number.POSITIVE_INFINITY : ANSWER_TIMEOUT_MS } = options
    const refusal = this.#refusal ?? this.#crowding()
    if (refusal !== undefined) return Promise.reject(refusal)
    if (signal?.aborted) return Promise.reject(aborted(signal))
    const { promise, resolve, reject } = Promise.withResolvers<Acquired>()
    const ticket = ++this.#ticket
    const waiting: Waiting = { key, options, resolve, reject, timer: undefined, abort: undefined }
    this.checkJoined()
    this.#waiting.set(ticket, waiting)
    this.handle({ kind: 'acquire', ticket, key, tokens, wait })
    if (!this.#waiting.has(ticket)) return promise
    this.#whenJoined(options.timeout)?.catch((error: Error) => this.#giveUp(ticket, error))
    if (timeout < Number.POSITIVE_INFINITY) {
      const text = `Timed out after ${timeout} ms waiting for rate-limit tokens.`
      const late = (): void => {
        const holder = this.#awaitedHolder()
        this.#giveUp(ticket, holder === undefined ? new MeshError('ERR_TIMEOUT', text) : this.#holderAway(holder))
      }
      waiting.timer = this.#components.clock.after(timeout, late)
    }
    if (signal !== undefined) {
      waiting.abort = () => this.#giveUp(ticket, aborted(signal))
      signal.addEventListener('abort', waiting.abort, { once: true })
    }
    return promise
  }

  handle(input: LeaseInput): void {
    if (this.#closing.signal.aborted) return
    const effects: LeaseEffect[] = []
    this.#machine.handle(input, this.#components.clock.monotonic(), effects)
    for (const effect of effects) this.#apply(effect)
    const { table } = this.#machine
    if (!this.#entry.informed && this.isShared && this.#hasNewestBuckets) this.#announce()
    if (this.#storeTimer === undefined && table.changed?.size && !this.#mayBeOutdated) this.#storeSoon()
    if (this.#hasSettled) this.#components.storedCount.set(this.#machine.expected)
    if (this.#machine.isReady) this.#ready?.resolve()
    if (this.#awaited?.isMet()) this.#awaited.resolve()
    this.#wakeup.arm()
  }

  #storeSoon(): void {
    const { clock, copies } = this.#components
    // A node that fails may go on granting behind a partition, so its buckets count as empty at that time.
    if (this.isShared && this.#refusal === undefined)
      copies.hold(ENTRY_PREFIX + this.definition.id, fillTimeOf(this.#machine.table.quota))
    this.#storeTimer = clock.after(STORE_DELAY_MS, () => void this.#storeChanged())
  }

  async #storeChanged(): Promise<void> {
    // This brings the table up to the present.
    this.handle({ kind: 'tick' })
    const { table } = this.#machine
    const changed = table.changed!
    const keys = [...changed]
    changed.clear()
    await this.#components.stored.update(this.#asStored, table, keys).catch(() => {
      for (const key of keys) changed.add(key)
    })
    this.#storeTimer = undefined
    if (changed.size > 0 && !this.#closing.signal.aborted) this.#storeSoon()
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
        this.#take(effect.ticket)?.reject(new MeshError('ERR_QUEUE_FULL', `Rate limit "${id}" ${FULL[effect.of]}`))
        break
      case 'announce':
        this.#entry = { ...this.#entry, reserved: effect.reserved.length > 0 ? effect.reserved : undefined }
        if (this.isShared) this.#announce()
        // Each record of buckets carries the reservation. A node without the buckets must not become their holder.
        if (this.#hasNewestBuckets) this.#machine.table.changed?.add('')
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

  #giveUp(ticket: number, error: Error): void {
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
    if (waiting.abort !== undefined) waiting.options.signal?.removeEventListener('abort', waiting.abort)
    return waiting
  }

  /** Answers the calls that do not wait, hands the buckets over, closes the limit and stores it. Never rejects. */
  async drain(stopped: MeshError): Promise<void> {
    const { membership, clock, copies, stored } = this.#components
    const { table } = this.#machine
    this.#refusal ??= stopped
    const isHeldElsewhere = this.#awaitedHolder() !== undefined
    for (const [ticket, { options }] of this.#waiting)
      if (options.wait || isHeldElsewhere) this.#giveUp(ticket, stopped)
    await this.#until(() => this.#waiting.size === 0)
    if (this.isShared && table.size > 0) {
      this.handle({ kind: 'tick' })
      const fullAt = clock.now() + refillTimeOf(table.buckets(), table.quota)
      if (stored.isDurable && !this.#mayBeOutdated)
        copies.holdUntil(ENTRY_PREFIX + this.definition.id, fullAt, clock.now())
      // Of two participants that stop at once, at least one has the other's entry after this wait.
      const announced = membership.announced(this.#announce({ stopping: true }))
      await withDeadline(announced, clock, { timeout: SUCCESSOR_MS }).catch(() => {})
    } else if (this.isShared) copies.release(ENTRY_PREFIX + this.definition.id)
    this.handle({ kind: 'leave' })
    await this.#until(() => this.#machine.isHandedOver)
    this.close(stopped)
    await this.save()
  }

  #until(isMet: () => boolean): Promise<void> | undefined {
    if (isMet() || this.#closing.signal.aborted) return undefined
    return new Promise((resolve) => (this.#awaited = { isMet, resolve }))
  }

  /** Stores the buckets of a closed limit, once. Never rejects. */
  save(): Promise<void> | undefined {
    if (!this.#isRestored || this.#mayBeOutdated) return undefined
    this.#saving ??= this.#components.stored.write(this.#asStored, this.#machine.table).catch(() => {
      this.#hasSaveFailed = true
    })
    return this.#saving
  }

  /** Leaves the limit, and rejects all present and later calls with `error`. */
  close(error: Error): void {
    if (this.#closing.signal.aborted) return
    const { isShared } = this
    this.#refusal = error
    for (const ticket of [...this.#waiting.keys()]) this.#take(ticket)?.reject(error)
    this.#ready?.reject(error)
    // The stored buckets are those of this moment.
    this.#machine.handle({ kind: 'leave' }, this.#components.clock.monotonic(), [])
    this.#closing.abort()
    this.#wakeup.stop()
    this.#storeTimer?.cancel()
    this.#holderTimer?.cancel()
    this.#awaited?.resolve()
    if (this.#hasSettled) this.#components.storedCount.set(1)
    if (isShared) this.#components.membership.delete(ENTRY_PREFIX + this.definition.id)
  }
}

const FULL = {
  waiting:
    `has too many waiting calls: at most ${BOUNDS.waitingPerKey} for one key, and ${BOUNDS.waiting} in all. ` +
    'Wait for earlier calls.',
  keys: `already has ${BOUNDS.keys} keys whose buckets are not full. Spread the keys over several limits.`
} as const

function shortfall(id: string, most: number): string {
  return (
    `Rate limit "${id}" can grant at most ${most} at once, because nodes that share it are unreachable or declare ` +
    'a lower quota. Request fewer tokens at a time.'
  )
}
