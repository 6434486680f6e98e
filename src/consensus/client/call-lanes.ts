/** Chooses the link for each consensus call, so that locks and reads do not wait behind large values. */

import { CONSENSUS } from '../../../protocols/consensus/constants.ts'
import { PROGRESS_BYTES } from '../../../protocols/framing/constants.ts'
import type { Transfer } from '../../links/progress.ts'
import type { Lane, Link, Links } from '../../links/types.ts'
import type { PendingRequest } from './pending-request.ts'

/** Whether the transfer, or the answer to it, waits in a backlog that the link is carrying. */
export function isCarrying({ progress }: Link, transfer: Transfer): boolean {
  return progress.timeLeft(transfer, Number.NEGATIVE_INFINITY, 0) > 0
}

/** Commands that store data stay on the normal lane, which keeps their order. Log reads use the bulk lane. */
export class CallLanes {
  readonly #links: Links
  /** The ID of each link's latest large call. A link needs a round trip to notice the backlog that it causes. */
  readonly #latestLarge = new WeakMap<Link, number>()
  readonly #isPending: (id: number) => boolean

  constructor(links: Links, isPending: (id: number) => boolean) {
    this.#links = links
    this.#isPending = isPending
  }

  /** Groups the calls of one batch by lane. */
  split(peer: string, asks: readonly PendingRequest[]): Partial<Record<Lane, readonly PendingRequest[]>> {
    if (asks.every(({ call }) => call.op === 'follow')) return asks.length === 0 ? {} : { bulk: asks }
    const normal = this.#links.to(peer, CONSENSUS, 'normal')
    const isBacklogged = isCarrying(normal, normal.progress.mark())
    const isBusy = isBacklogged || !normal.writable || this.#isPending(this.#latestLarge.get(normal) ?? 0)
    const lanes: Partial<Record<Lane, PendingRequest[]>> = {}
    for (const ask of asks) {
      const { call, urgency } = ask
      let lane: Lane = 'normal'
      if (call.op === 'follow' || (call.op === 'read' && isBacklogged)) lane = 'bulk'
      else if (urgency === 'renewal' || (urgency !== undefined && isBusy)) lane = 'control'
      else if (ask.size > PROGRESS_BYTES) this.#latestLarge.set(normal, ask.number)
      lanes[lane] ??= []
      lanes[lane]!.push(ask)
    }
    return lanes
  }
}
