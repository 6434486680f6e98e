/** Brings the writes in stored maps that are not in memory to the replicas that are open elsewhere. */

import { ENTRY_PREFIX } from '../../protocols/gossip/constants.ts'
import { backoff } from '../base/core/retry.ts'
import type { Timer } from '../base/ports.ts'
import type { MapHolders } from './map-holders.ts'
import type { GossipComponents } from './types.ts'

interface Components extends Pick<GossipComponents, 'membership' | 'clock'> {
  holders: MapHolders
  /** Loads the map, hands it over and releases it, unless it is in memory. Never rejects. */
  deliver(map: string): Promise<void>
}

interface Delivery {
  /** The peer whose ready replica has confirmed the stored state. */
  taker: string | undefined
  retries: number
  timer: Timer | undefined
  isQueued: boolean
}

const FIRST_RETRY_MS = 1_000
const MAX_RETRY_MS = 600_000

/**
 * A stored map takes no part in anti-entropy, although it may have writes from an outage. It counts as delivered while
 * the peer that has confirmed it stays in the view. Otherwise it is handed over as soon as any peer's replica is ready.
 * One map is loaded at a time, which bounds the memory that a restart needs.
 */
export class MapDeliveries {
  readonly #c: Components
  readonly #maps = new Map<string, Delivery>()
  #queue: Promise<void> = Promise.resolve()

  constructor(components: Components) {
    this.#c = components
    components.membership.subscribe((event) => {
      if (event.kind === 'entry' && event.entry.value === 'ready' && event.entry.key.startsWith(ENTRY_PREFIX))
        this.#enqueue(event.entry.key.slice(ENTRY_PREFIX.length))
      else if (event.kind === 'member-down' && event.reason !== 'evicted')
        for (const [map, { taker }] of this.#maps) if (taker === event.member.record.peer) this.released(map, undefined)
    })
  }

  /** Call it for each stored map at the start, and whenever one leaves memory. */
  released(map: string, taker: string | undefined): void {
    const { clock, holders } = this.#c
    const delivery = this.#maps.get(map) ?? { taker, retries: 0, timer: undefined, isQueued: false }
    this.#maps.set(map, delivery)
    delivery.taker = taker
    delivery.timer?.cancel()
    if (taker !== undefined || !holders.of(map).some(({ state }) => state === 'ready')) delivery.retries = 0
    else
      delivery.timer = clock.after(backoff(FIRST_RETRY_MS, delivery.retries++, MAX_RETRY_MS), () => this.#enqueue(map))
  }

  stop(): void {
    for (const { timer } of this.#maps.values()) timer?.cancel()
    this.#maps.clear()
  }

  #enqueue(map: string): void {
    const delivery = this.#maps.get(map)
    if (delivery === undefined || delivery.taker !== undefined || delivery.isQueued) return
    delivery.isQueued = true
    this.#queue = this.#queue.then(() => {
      delivery.isQueued = false
      return this.#c.deliver(map)
    })
  }
}
