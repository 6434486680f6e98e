/** Looks for a direct path to each relayed peer, and gives up the relayed connection once there is one. */

import type { Connection, Libp2p, PeerId } from '@libp2p/interface'
import { CONNECTION_CHECK } from '../../../protocols/connection-check/constants.ts'
import { backoff } from '../../base/core/retry.ts'
import { probe } from '../connection-monitor.ts'
import { untilAborted } from '../errors.ts'
import type { Races } from './races.ts'

/** The pause between rounds. They never stop, because networks change and a relayed connection can last days. */
const PAUSE_MS = { first: 1_000, max: 20_000 }
/** The time that a round gives its addresses to respond. */
const ROUND_MS = 5_000
/** The side that has dialled the relay is still trying direct addresses, so the other side waits. */
const INBOUND_DELAY_MS = 300
/** How long a direct connection must last before the relayed one is closed. */
const SETTLE_MS = 5_000
/** Streams that are always open, and that open again on the remaining connection. */
const GOSSIP = /^\/(?:meshsub|floodsub)\//

export interface UpgradeHooks {
  /** Makes one attempt at hole punching. Never rejects. */
  punch(peer: PeerId): Promise<void>
  /** Moves the peer's streams off its relayed connections. */
  onDirect(peer: string): void
}

interface Schedule {
  readonly id: PeerId
  readonly hasDirect: boolean
  rounds: number
  timer?: NodeJS.Timeout
}

/** Both sides run it, because either may be the one that can dial. A peer has a schedule while it has a relayed connection. */
export class DirectUpgrades {
  readonly #libp2p: Libp2p
  readonly #races: Races
  readonly #hooks: UpgradeHooks
  readonly #schedules = new Map<string, Schedule>()

  constructor(libp2p: Libp2p, races: Races, hooks: UpgradeHooks) {
    this.#libp2p = libp2p
    this.#races = races
    this.#hooks = hooks
    libp2p.addEventListener('connection:open', ({ detail: { remotePeer, direct, direction } }) => {
      // If both sides have dialled, this connection may decide which of them starts the hole punch.
      if (!direct) this.#end(remotePeer.toString())
      this.#review(remotePeer, direction === 'inbound' ? INBOUND_DELAY_MS : 0)
    })
    libp2p.addEventListener('connection:close', ({ detail }) => this.#review(detail.remotePeer, PAUSE_MS.first))
  }

  /** Starts over with short pauses. */
  networkChanged(): void {
    for (const { id } of [...this.#schedules.values()]) {
      this.#end(id.toString())
      this.#review(id, 0)
    }
  }

  #open(id: PeerId, direct: boolean): Connection[] {
    return this.#libp2p.getConnections(id).filter((each) => each.status === 'open' && each.direct === direct)
  }

  #review(id: PeerId, delay: number): void {
    const peer = id.toString()
    const former = this.#schedules.get(peer)
    const [hasDirect, hasRelayed] = [this.#open(id, true).length > 0, this.#open(id, false).length > 0]
    if (hasRelayed && former?.hasDirect === hasDirect) return
    this.#end(peer)
    if (!hasRelayed) return
    const schedule = { id, hasDirect, rounds: 0 }
    this.#schedules.set(peer, schedule)
    this.#after(schedule, hasDirect ? SETTLE_MS : delay)
    // A relayed connection that opens beside a direct one may be about to replace it.
    if (hasDirect && former !== undefined) queueMicrotask(() => this.#hooks.onDirect(peer))
  }

  #end(peer: string): void {
    clearTimeout(this.#schedules.get(peer)?.timer)
    this.#schedules.delete(peer)
  }

  #after(schedule: Schedule, ms: number): void {
    const { id, hasDirect } = schedule
    schedule.timer = setTimeout(async () => {
      await (hasDirect ? this.#leaveRelay(id) : this.#seekDirect(id)).catch(() => {})
      if (this.#schedules.get(id.toString()) !== schedule || this.#libp2p.status !== 'started') return
      this.#after(schedule, backoff(PAUSE_MS.first, schedule.rounds++, PAUSE_MS.max) * (1 - Math.random() / 4))
    }, ms).unref()
  }

  async #seekDirect(id: PeerId): Promise<void> {
    await Promise.allSettled([this.#races.direct(id, AbortSignal.timeout(ROUND_MS), true), this.#hooks.punch(id)])
  }

  /** A spare connection would cost the relay its probes and broadcasts. */
  async #leaveRelay(id: PeerId): Promise<void> {
    const answering = Promise.race(this.#open(id, true).map(probe))
    const answer = await untilAborted(answering, 'The probe', AbortSignal.timeout(ROUND_MS))
    if (answer === undefined) return
    this.#hooks.onDirect(id.toString())
    // A plain libp2p host lacks the probe's protocol, and does not reopen its gossipsub stream either.
    if (!('connections' in answer)) return
    for (const connection of this.#open(id, false)) {
      if (!connection.streams.every(({ protocol }) => protocol === CONNECTION_CHECK || GOSSIP.test(protocol))) continue
      connection.close().catch((error: Error) => connection.abort(error))
    }
  }
}
