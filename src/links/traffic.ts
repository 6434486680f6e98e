/** Totals link traffic by transport and lane. */

import type { Lane } from '../../protocols/framing/constants.ts'
import type { ConnectionTransport } from '../base/ports.ts'
import type { StreamLink } from './link.ts'

/** Message bytes, excluding framing. */
export interface LaneTraffic {
  /** Undefined if the channel did not report one. */
  readonly transport: ConnectionTransport | undefined
  readonly lane: Lane
  sent: number
  received: number
}

type Carried = Pick<StreamLink, 'carrier' | 'lane' | 'carried' | 'received'>

/** Each link counts its own bytes. This class accumulates closed links, so it adds no per-message cost. */
export class TrafficCounters {
  readonly #closed = new Map<string, LaneTraffic>()

  closed(link: Carried): void {
    add(this.#closed, link)
  }

  /** Returns the totals including the given open links. */
  with(open: Iterable<Carried>): Iterable<LaneTraffic> {
    const all = new Map(Array.from(this.#closed, ([key, traffic]) => [key, { ...traffic }]))
    for (const link of open) add(all, link)
    return all.values()
  }
}

function add(to: Map<string, LaneTraffic>, { carrier: transport, lane, carried, received }: Carried): void {
  const key = `${transport} ${lane}`
  const known = to.get(key)
  if (known === undefined) {
    to.set(key, { transport, lane, sent: carried, received })
    return
  }
  known.sent += carried
  known.received += received
}
