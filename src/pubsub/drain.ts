/** Flushes publications to subscribers before the node stops. */

import { encodeSync } from '../../protocols/publish-subscribe/codec.ts'
import { FRAME } from '../../protocols/publish-subscribe/constants.ts'
import type { BroadcastPublisher } from './broadcast/broadcast-publisher.ts'
import type { QueueWay } from './queue/queue-way.ts'
import type { ReplicatedWay } from './replicated/replicated-way.ts'
import type { OrderedPublisher } from './replicated/total-order/ordered-publisher.ts'
import type { Subscriptions } from './subscriptions.ts'
import type { Way, WayContext } from './way.ts'

export interface DrainComponents extends WayContext {
  readonly ordered: OrderedPublisher | undefined
  readonly ways: readonly Way[]
  readonly broadcastPublisher: Pick<BroadcastPublisher, 'resendTails'>
  readonly subscriptions: Pick<Subscriptions, 'all'>
  readonly queue: Pick<QueueWay, 'leave' | 'drain' | 'busy' | 'dispatcher'>
  readonly replicated: Pick<ReplicatedWay, 'finish' | 'busy'>
}

const POLL_MS = 5
const SYNC_TIMEOUT_MS = 2_000
/** Bounds the connections that a stopping node opens in a large mesh. */
const MAX_DIALS = 64
const HEIRS = 3

/** Graceful shutdown of publish-subscribe: gets what this node has published to the connected subscribers. */
export class Drain {
  readonly #c: DrainComponents
  readonly #stopped: Promise<void>
  /** Peers that have let a sync time out are not waited for again. */
  readonly #silent = new Set<string>()
  #stalled = false
  #unfinished = 0
  /** What queue groups had lost when the drain began. */
  #lostBefore: number | undefined
  /** The value of `#published()` at the last flush. */
  #flushed = 0
  #running: Promise<void> = Promise.resolve()

  constructor(components: DrainComponents) {
    this.#c = components
    this.#stopped = new Promise((resolve) => components.stopped.addEventListener('abort', () => resolve()))
  }

  /** Whether a loop is working on a message, a handler has a backlog, or a replicated publication is not stored yet. */
  get busy(): boolean {
    return this.#c.queue.busy || this.#c.replicated.busy || this.#unhandled > 0
  }

  get #unhandled(): number {
    return this.#c.subscriptions.all().reduce((sum, { unhandled }) => sum + unhandled, 0)
  }

  /** The number of at-least-once publications that the stop has lost. It is complete once the ways have stopped. */
  get abandoned(): number {
    const { lostByClosing } = this.#c.queue.dispatcher
    return this.#unfinished + lostByClosing - (this.#lostBefore ?? lostByClosing)
  }

  /** Counts what is left. Call it before the subscriptions and ways are closed. */
  end(): void {
    this.#unfinished = this.#c.ways.reduce((sum, way) => sum + (way.unsent?.() ?? 0), this.#unhandled)
  }

  /** Calls run one after another, and each covers what was published since the previous one. */
  run(): Promise<void> {
    this.#lostBefore ??= this.#c.queue.dispatcher.lostByClosing
    this.#c.queue.leave()
    this.#c.replicated.finish()
    return (this.#running = this.#running.then(() => this.#drain()))
  }

  async #drain(): Promise<void> {
    const { clock, queue, stopped } = this.#c
    // Signed publications are sent at the end of the event-loop iteration.
    await new Promise<void>((resolve) => clock.endOfIteration(resolve))
    while (!stopped.aborted) {
      // A loop that is still working may publish its result, which needs another flush.
      if (this.#published() !== this.#flushed) {
        const wasBusy = this.busy
        this.#flushed = this.#published()
        await this.#flush()
        if (!wasBusy && !this.busy) return
      } else if (this.busy) {
        queue.drain()
        for (const one of this.#c.subscriptions.all()) if (one.unhandled > 0) one.finishBacklog().catch(() => {})
        await this.#pause()
      } else return
    }
  }

  /** Changes whenever something is published or passed on. */
  #published(): number {
    const { publisher, ordered, queue } = this.#c
    return publisher.dispatched + publisher.waiting + (ordered?.proposed ?? 0) + queue.dispatcher.inherited
  }

  async #flush(): Promise<void> {
    const { view, outbound, publisher, broadcastPublisher } = this.#c
    while (this.#c.rendezvous.isHolding) await this.#pause()
    publisher.flush()
    await this.#awaitSent()
    const tails = await broadcastPublisher.resendTails(MAX_DIALS, (peer) => view.knows(peer))
    await Promise.all(tails.map(({ peer, channel, number }) => this.#sync([peer], channel, number)))
    // A backlog without a member is reported to a peer, which tells the group's next member.
    const hasBacklog = this.#c.queue.dispatcher.backlogs().some(([, messages]) => messages > 0)
    await this.#sync([...outbound.peers, ...(hasBacklog ? view.newest(HEIRS) : [])])
  }

  /** Waits until nothing is left to send, or until the remainder has neither shrunk nor travelled for `limits.stall` ms. */
  async #awaitSent(): Promise<void> {
    const { clock, limits, publisher, ways, rendezvous, stopped, transit, outbound } = this.#c
    let least = Number.POSITIVE_INFINITY
    let deadline = 0
    while (!stopped.aborted && !this.#stalled) {
      publisher.flush()
      const left = ways.reduce((sum, way) => sum + (way.drain?.() ?? 0), publisher.waiting + rendezvous.unanswered)
      if (left === 0) return
      if (left < least) [least, deadline] = [left, clock.monotonic() + limits.stall]
      this.#stalled = clock.monotonic() >= deadline && transit.timeLeftToSend(outbound.peers, limits.stall) === 0
      await this.#pause()
    }
  }

  /** Resolves when the peers have processed every frame sent to them so far, have gone, or have timed out. */
  #sync(peers: readonly string[], channel = 0, number = 0): Promise<void> {
    const { view, outbound, acknowledgements, stopped } = this.#c
    const pending = new Set(peers.filter((peer) => view.knows(peer) && !this.#silent.has(peer)))
    if (pending.size === 0 || stopped.aborted) return Promise.resolve()
    const { promise, resolve } = Promise.withResolvers<void>()
    const finish = (): void => {
      for (const peer of pending) this.#silent.add(peer)

      resolve()
    }
    const onAcknowledged = (peer: string): void => {
      pending.delete(peer)
      if (pending.size === 0) finish()
    }

    const token = acknowledgements.askFor(SYNC_TIMEOUT_MS, pending, onAcknowledged, finish)
    outbound.send([...pending], FRAME.sync, encodeSync({ token, channel, number }))
    return Promise.race([promise, this.#stopped])
  }

  #pause(): Promise<void> {
    return new Promise((resolve) => this.#c.clock.after(POLL_MS, resolve))
  }
}
