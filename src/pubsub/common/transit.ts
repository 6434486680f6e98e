/** Timeouts that follow the progress of the publish-subscribe links. */

import { afterTimeLeft } from '../../base/deadline.ts'
import type { Broadcast, Clock, Timer } from '../../base/ports.ts'
import type { Transfer } from '../../links/progress.ts'
import type { Link } from '../../links/types.ts'

export interface TransitComponents {
  readonly clock: Clock
  readonly broadcast: Pick<Broadcast, 'backlog'>
  /** A suspended link never times out, but an absent peer must not prolong a wait that concerns others too. */
  isAbsent(peer: string): boolean
  outboundLink(peer: string): Link | undefined
}

/** Returns the ms that a wait for one peer has left. Ask again after them. */
type TimeLeft = () => number

/**
 * A request and its answer may travel on this node's link to the peer, on the peer's link to this node and in the
 * broadcast. A wait looks at them only once it is overdue, so a prompt answer costs nothing.
 */
export class Transit {
  readonly #c: TransitComponents
  readonly #inbound = new Map<string, Link>()

  constructor(components: TransitComponents) {
    this.#c = components
  }

  opened(link: Link): void {
    if (link.direction === 'inbound') this.#inbound.set(link.peer, link)
  }

  closed(link: Link): void {
    if (this.#inbound.get(link.peer) === link) this.#inbound.delete(link.peer)
  }

  /** The most bytes that one of the peers has yet to get. */
  undelivered(peers: Iterable<string>): number {
    return maxOf(peers, (peer) => {
      const progress = this.#c.outboundLink(peer)?.progress
      return (progress?.undelivered(progress.mark()) ?? 0) + this.#backlog(peer)
    })
  }

  /** A sentence to append to a timeout's message, if bytes are still travelling. `size` is that of a sent publication. */
  describe(peers: Iterable<string>, size?: number): string {
    const left = this.undelivered(peers)
    if (left === 0) return ''
    if (size === undefined) return ` ${left} bytes of earlier publications had yet to be transferred.`
    return ` At least ${Math.max(0, size - left)} of its ${size} bytes had been transferred.`
  }

  /** The ms until no link to the peers has advanced for `timeout`. The caller must know that its data is still unsent. */
  timeLeftToSend(peers: Iterable<string>, timeout: number): number {
    return maxOf(peers, (peer) => {
      const progress = this.#c.outboundLink(peer)?.progress
      if (this.#c.isAbsent(peer)) return 0
      return progress?.timeLeftToSend(progress.mark(), Number.NEGATIVE_INFINITY, timeout) ?? 0
    })
  }

  /**
   * Begins a wait for answers. The result tells how long to wait for some peers. It follows what was queued when it was
   * first asked about a peer, so later traffic cannot prolong the wait forever.
   */
  wait(timeout: number): (peers: Iterable<string>) => number {
    let followed: Map<string, TimeLeft> | undefined
    return (peers) =>
      maxOf(peers, (peer) => {
        if (this.#c.isAbsent(peer)) return 0
        followed ??= new Map()
        if (!followed.has(peer)) followed.set(peer, this.#follow(peer, timeout))
        return followed.get(peer)!()
      })
  }

  /** Calls `expired` when all of the peers have had `timeout` ms to answer. The caller may remove peers meanwhile. */
  after(timeout: number, peers: Iterable<string>, expired: () => void): Timer {
    const timeLeft = this.wait(timeout)
    return afterTimeLeft(this.#c.clock, timeout, () => timeLeft(peers), expired)
  }

  #follow(peer: string, timeout: number): TimeLeft {
    const parts = [
      followLink(() => this.#c.outboundLink(peer), timeout),
      followLink(() => this.#inbound.get(peer), timeout),
      followBacklog(() => this.#backlog(peer), timeout)
    ]
    return () => maxOf(parts, (timeLeft) => timeLeft())
  }

  #backlog(peer: string): number {
    return this.#c.broadcast.backlog?.(peer) ?? 0
  }
}

/** Follows the first link that `find` returns, because its successor does not carry the same frames. */
function followLink(find: () => Link | undefined, timeout: number): TimeLeft {
  let link: Link | undefined
  let transfer: Transfer | undefined
  return () => {
    link ??= find()
    if (link === undefined || link.closed) return 0
    transfer ??= link.progress.mark()
    return link.progress.timeLeft(transfer, Number.NEGATIVE_INFINITY, timeout)
  }
}

/** The broadcast reports no positions, so the wait lasts until its queue has stopped or has changed by its first size. */
function followBacklog(backlog: () => number, timeout: number): TimeLeft {
  let ahead = backlog()
  let previous: number | undefined
  return () => {
    const current = backlog()
    if (ahead <= 0 || current === previous) return 0
    ahead -= Math.abs((previous ?? current) - current)
    previous = current
    return timeout
  }
}

function maxOf<T>(items: Iterable<T>, measure: (item: T) => number): number {
  let max = 0
  for (const item of items) max = Math.max(max, measure(item))
  return max
}
