/** Drives `core/wait-graph.ts`: tracks the blocked publications by origin, and exchanges probes and passes. */

import { FRAME } from '../../protocols/publish-subscribe/constants.ts'
import type { WaitPass } from '../../protocols/publish-subscribe/messages.ts'
import { decodePass, decodeProbe, encodePass, encodeProbe } from '../../protocols/publish-subscribe/wait-codec.ts'
import type { Clock, Timer } from '../base/ports.ts'
import { authorOf } from '../messaging/source.ts'
import type { Handling } from '../messaging/trace-context.ts'
import type { PublisherLinks } from './common/publisher-links.ts'
import { WaitGraph } from './core/wait-graph.ts'
import type { Consumer, Obstacle, RemoteObstacle } from './core/waits.ts'
import { type BlockedPublication, PublishWaiter } from './publish-waiter.ts'

export interface DeadlocksComponents {
  readonly self: string
  readonly clock: Clock
  readonly outbound: Pick<PublisherLinks, 'signal'>
  /** The consumers on this node that the peer waits for. */
  consumers(from: RemoteObstacle): readonly Consumer[]
  /** Returns the link credit that at-most-once subscriptions withhold from the peer. */
  returnCredit(peer: string): void
  /** The consumers that the handler waits for are making progress. */
  advanced(handler: string): void
}

/** How often a waiter repeats its probe. */
const PROBE_INTERVAL_MS = 500
const MERGE_PROBES_MS = 5
/** A waiter without publications keeps its passes and debts for this long after its last one was blocked. */
const KEEP_WAITER_MS = 60_000

/** It is idle until a publication is blocked, here or by a subscription of this node. */
export class Deadlocks {
  readonly #c: DeadlocksComponents
  readonly #graph: WaitGraph
  readonly #waiters = new Map<string, PublishWaiter>()
  #serial = 0
  #repeatTimer: Timer | undefined
  #startTimer: Timer | undefined
  #isStopped = false

  constructor(components: DeadlocksComponents) {
    const { self, outbound, consumers } = (this.#c = components)
    this.#graph = new WaitGraph({
      self,
      consumers,
      waiters: () => this.#waiters.values().filter(({ isBlocked }) => isBlocked),
      sendProbe: (peer, probe) => outbound.signal(peer, FRAME.probe, encodeProbe(probe)),
      grant: (at, pass) => this.#grant(at, pass),
      probesDue: () => this.#probeSoon()
    })
  }

  /** The waiter for a publication of the agent `source`, made in the handler's `run`. */
  waiterOf(source: string, run: Handling | undefined): PublishWaiter {
    const handler = run?.inbound?.subscription
    const sources = handler === undefined ? [source, run?.message.source ?? source] : []
    const key = handler ?? sources.join(' ')
    let waiter = this.#waiters.get(key)
    if (waiter === undefined) {
      waiter = new PublishWaiter(++this.#serial, { handler, agents: sources.map(authorOf) })
      this.#waiters.set(key, waiter)
    }
    this.#scheduleRepeat()
    return waiter
  }

  /** A handler's cycle within this node is resolved before the call returns. */
  block(waiter: PublishWaiter, publication: BlockedPublication): void {
    waiter.add(publication, this.#c.clock.monotonic())
    if (isDue(waiter)) this.#probe([waiter])
  }

  /** Called when a way has capacity again, which may be all that a publication with a pass still needs. */
  pump(): void {
    for (const waiter of this.#waiters.values()) waiter.release()
  }

  onProbe(peer: string, body: Uint8Array): void {
    const probe = decodeProbe(body)
    if (!this.#isStopped) this.#graph.onProbe(peer, probe, this.#c.clock.monotonic())
  }

  onPass(peer: string, body: Uint8Array): void {
    this.#use({ peer, via: 'stream', name: '' }, decodePass(body))
  }

  #grant(at: Obstacle, pass: WaitPass): void {
    if (!('peer' in at)) this.#use(at, pass)
    else if (at.via === 'stream') this.#c.outbound.signal(at.peer, FRAME.pass, encodePass(pass))
    // A link cannot tell its publications apart.
    else if (pass.reason === 'cycle') this.#c.returnCredit(at.peer)
  }

  #use(at: Obstacle, pass: WaitPass): void {
    const waiter = this.#waiters.values().find(({ id }) => id === pass.waiter)
    if (waiter === undefined) return
    waiter.grant(at, pass)
    if (pass.reason === 'progress' && waiter.origin.handler !== undefined) this.#c.advanced(waiter.origin.handler)
    if (isDue(waiter)) this.#probeSoon()
  }

  #probe(waiters: Iterable<PublishWaiter>): void {
    const now = this.#c.clock.monotonic()
    for (const waiter of waiters) {
      waiter.hasProbed = true
      this.#graph.waits(waiter, now)
    }
    this.#graph.startProbes(now)
  }

  #probeSoon(): void {
    this.#startTimer ??= this.#c.clock.after(MERGE_PROBES_MS, () => {
      this.#startTimer = undefined
      this.#probe(this.#waiters.values().filter(isDue))
    })
  }

  #scheduleRepeat(): void {
    const { clock } = this.#c
    this.#repeatTimer ??= clock.after(PROBE_INTERVAL_MS, () => {
      this.#repeatTimer = undefined
      for (const [key, { isBlocked, blockedAt }] of this.#waiters)
        if (!isBlocked && clock.monotonic() - blockedAt > KEEP_WAITER_MS) this.#waiters.delete(key)
      this.#probe(this.#waiters.values().filter(({ isBlocked }) => isBlocked))
      if (this.#waiters.size > 0) this.#scheduleRepeat()
    })
  }

  stop(): void {
    this.#isStopped = true
    this.#waiters.clear()
    this.#repeatTimer?.cancel()
    this.#startTimer?.cancel()
  }
}

/** Other publishers are blocked often and briefly, so they wait for the next repetition. */
function isDue({ isBlocked, hasProbed, origin }: PublishWaiter): boolean {
  return isBlocked && !hasProbed && origin.handler !== undefined
}
