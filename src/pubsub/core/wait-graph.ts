/**
 * Deadlock detection for backpressure. A full queue blocks publications, and a handler that awaits one stops reading
 * its own queue. If these waits form a cycle, no queue on it drains.
 *
 * Cycles are found by edge chasing (Chandy, Misra and Haas): a probe starts at a full queue and follows the waits, and
 * its return proves a cycle. They are resolved as in Parks' scheduler for process networks: the queue with the most
 * room grows. Only the waiter on the cycle gets a pass, so other publishers stay blocked and cannot use that room.
 */

import type { WaitPass, WaitProbe } from '../../../protocols/publish-subscribe/messages.ts'
import { BoundedSet } from '../../base/core/collections/bounded-map.ts'
import type { Consumer, Obstacle, RemoteObstacle, Waiter } from './waits.ts'

export interface WaitGraphPorts {
  readonly self: string
  waiters(): Iterable<Waiter>
  /** The consumers on this node that the peer waits for. */
  consumers(from: RemoteObstacle): readonly Consumer[]
  sendProbe(peer: string, probe: WaitProbe): void
  /** `at` is the consumer if the waiter is on this node, and otherwise names the waiter's node. */
  grant(at: Obstacle, pass: WaitPass): void
  /** `startProbes` must be called soon. A short delay merges the requests of many probes. */
  probesDue(): void
}

/** The fields that a probe keeps along its path. */
type Chase = Pick<WaitProbe, 'initiator' | 'consumer' | 'serial' | 'room' | 'presumed'>

/** What the probes have seen of a consumer. Waiters repeat them, so a consumer needs no timer. */
interface Observed {
  readonly id: number
  consumed: number
  seenAt: number
  /** When a probe first saw this value of `consumed`. */
  progressBy: number
  /** The bytes that it may give away for its progress, and the state at which they were last counted. */
  spare: number
  counted: { consumed: number; at: number }
  /** Its latest pass for a presumed cycle. */
  trial?: { bytes: number; consumed: number; at: number }
  /** It has rejected publications, and has regained little room since. */
  isExhausted: boolean
}

/** Large enough to make the probes' round trips negligible. */
export const PASS_BYTES = 524_288
const TRIAL_BYTES = 8_192
const FORGET_TRIAL_MS = 60_000
/** A reader that has finished nothing for this long may be waiting for a publication that cannot be traced to it. */
const STUCK_MS = 1_000
/** A shorter wait needs neither pacing nor an error. */
const LONG_WAIT_MS = 5_000
/** A probe may be slower than the request that led to a publication. */
const JITTER_MS = 50
const MAX_VISITS = 16_384
const NO_WAITER = 0

export class WaitGraph {
  readonly #ports: WaitGraphPorts
  readonly #observed = new WeakMap<Consumer, Observed>()
  readonly #visits = new BoundedSet<string>(MAX_VISITS)
  readonly #due = new Set<Consumer>()
  #serial = 0

  constructor(ports: WaitGraphPorts) {
    this.#ports = ports
  }

  /** Sends the waiter's obstacles a probe without an initiator, which makes them start their own. */
  waits(waiter: Waiter, now: number): void {
    const presumed = waiter.origin.handler === undefined
    this.#follow(waiter, { initiator: '', consumer: 0, serial: 0, room: 0, presumed }, now)
  }

  startProbes(now: number): void {
    for (const consumer of this.#due) {
      this.#due.delete(consumer)
      const { id } = this.#observe(consumer, now)
      const chase = { initiator: this.#ports.self, consumer: id, serial: ++this.#serial, room: consumer.headroom }
      this.#leave(consumer, { ...chase, presumed: false }, now)
    }
  }

  onProbe(peer: string, { via, name, waiter, maxAge, ...chase }: WaitProbe, now: number): void {
    const from = { peer, via, name }
    if (via === 'agent') {
      for (const one of [...this.#ports.waiters()]) {
        const isForAgent = one.origin.agents.some((author) => author.peer === peer && author.agent === name)
        if (isForAgent && now - one.blockedAt <= maxAge) this.#follow(one, chase, now)
      }
    } else if (via === 'queue') {
      // A member has no queue that could grow.
      for (const member of this.#ports.consumers(from)) this.#leave(member, chase, now)
    } else this.#arrive(from, this.#ports.consumers(from), waiter, chase, now)
  }

  #follow(waiter: Waiter, chase: Chase, now: number): void {
    for (const obstacle of waiter.obstacles()) {
      if ('peer' in obstacle) this.#send(obstacle, { ...chase, waiter: waiter.id, maxAge: 0 }, now)
      else this.#arrive(obstacle, [obstacle], waiter.id, chase, now)
    }
  }

  #send({ peer, via, name }: RemoteObstacle, rest: Omit<WaitProbe, 'via' | 'name'>, now: number): void {
    if (peer === this.#ports.self) this.onProbe(peer, { ...rest, via, name }, now)
    else this.#ports.sendProbe(peer, { ...rest, via, name })
  }

  /** The consumers share one obstacle, so a pass must fit all of them. */
  #arrive(at: Obstacle, consumers: readonly Consumer[], waiter: number, chase: Chase, now: number): void {
    if (consumers.length === 0) return
    const observed = consumers.map((consumer) => this.#observe(consumer, now))
    const room = Math.min(PASS_BYTES, ...consumers.map((consumer) => consumer.headroom))
    const initiator = observed.find(({ id }) => chase.initiator === this.#ports.self && chase.consumer === id)
    if (initiator !== undefined) {
      const pass = judgeCycle(initiator, chase, room, now)
      if (pass !== undefined) this.#ports.grant(at, { waiter, ...pass })
      return
    }
    const isFirstHop = chase.consumer === 0
    const bytes = isFirstHop && !chase.presumed ? takeSpare(observed, room) : 0
    if (bytes > 0) this.#ports.grant(at, { waiter, reason: 'progress', bytes })
    for (const consumer of consumers) {
      // As in an election on a ring, only the probe of the consumer with the most room goes all the way round.
      if (isFirstHop || consumer.headroom > chase.room) this.#due.add(consumer)
      else this.#leave(consumer, chase, now)
    }
    if (this.#due.size > 0) this.#ports.probesDue()
  }

  /** Passes the probe on to everything that the consumer waits for. */
  #leave(consumer: Consumer, chase: Chase, now: number): void {
    const { id, progressBy } = this.#observe(consumer, now)
    const visit = `${id} ${chase.serial} ${chase.presumed} ${chase.initiator}`
    if (this.#visits.has(visit)) return
    this.#visits.add(visit)
    for (const member of consumer.members?.() ?? []) this.#send(member, { ...chase, waiter: NO_WAITER, maxAge: 0 }, now)
    const { reader } = consumer
    if (reader === undefined) return
    const own = [...this.#ports.waiters()].filter(({ origin }) => origin.handler && origin.handler === reader.handler)
    for (const waiter of own) this.#follow(waiter, chase, now)
    if (own.length > 0 || reader.workingSince === undefined || now - progressBy < STUCK_MS) return
    // A publication that was already waiting when the reader took its message is not what stops the reader.
    const maxAge = Math.ceil(now - reader.workingSince) + JITTER_MS
    for (const peer of new Set([this.#ports.self, ...reader.publishers]))
      this.#send(
        { peer, via: 'agent', name: reader.agent },
        { ...chase, presumed: true, waiter: NO_WAITER, maxAge },
        now
      )
  }

  #observe(consumer: Consumer, now: number): Observed {
    const { consumed } = consumer
    let seen = this.#observed.get(consumer)
    if (seen === undefined) {
      const times = { seenAt: now, progressBy: now }
      seen = { id: ++this.#serial, consumed, ...times, spare: 0, counted: { consumed, at: now }, isExhausted: false }
      this.#observed.set(consumer, seen)
    }
    if (consumed !== seen.consumed) Object.assign(seen, { consumed, progressBy: now })
    if (now - seen.counted.at >= LONG_WAIT_MS) {
      // The consumer keeps half of what it has freed, so that it still drains for the other publishers.
      const hadWaiters = now - seen.seenAt < LONG_WAIT_MS
      seen.spare = hadWaiters ? Math.ceil((consumed - seen.counted.consumed) / 2) : 0
      seen.counted = { consumed, at: now }
    }
    seen.seenAt = now
    seen.isExhausted &&= consumer.headroom < PASS_BYTES
    return seen
  }
}

/** Decides what the last waiter of a cycle gets. Without room, other runs of the handlers may still free some. */
function judgeCycle(
  initiator: Observed,
  chase: Chase,
  room: number,
  now: number
): Omit<WaitPass, 'waiter'> | undefined {
  if (room > 0) return { reason: 'cycle', bytes: chase.presumed ? Math.min(room, nextTrial(initiator, now)) : room }
  if (chase.presumed) return undefined
  initiator.isExhausted ||= now - initiator.progressBy >= LONG_WAIT_MS
  return initiator.isExhausted ? { reason: 'exhausted', bytes: 0 } : undefined
}

/** The reader of a presumed cycle may only be slow, so the passes start small and grow when progress follows them. */
function nextTrial(consumer: Observed, now: number): number {
  const { trial, consumed } = consumer
  const isFirst = trial === undefined || now - trial.at > FORGET_TRIAL_MS
  const bytes = isFirst ? TRIAL_BYTES : Math.min(PASS_BYTES, (trial.consumed === consumed ? 1 : 4) * trial.bytes)
  consumer.trial = { bytes, consumed, at: now }
  return bytes
}

/**
 * A slow consumer can need hours to reach its low watermark. A handler that waited as long would count as stalled, so
 * it gets a part of what the consumer has freed. Half is left for the next handler.
 */
function takeSpare(consumers: readonly Observed[], room: number): number {
  const bytes = Math.min(room, ...consumers.map(({ spare }) => Math.ceil(spare / 2)))
  for (const consumer of consumers) consumer.spare -= bytes
  return bytes
}
