import type { Lane } from '../../protocols/framing/constants.ts'
import type { ConnectionTransport } from '../base/ports.ts'
import type { StreamLink } from './link.ts'

/** Bytes of messages, without what frames and batches take beside them. */
export interface LaneTraffic {
  /** Undefined where the stream did not say. */
  readonly transport: ConnectionTransport | undefined
  readonly lane: Lane
  sent: number
  received: number
}

type Carried = Pick<StreamLink, 'carrier' | 'lane' | 'carried' | 'received'>

/** What went over links, those included that are closed. Each counts for itself, so a message costs nothing here. */
export class TrafficCounters {
  readonly #closed = new Map<string, LaneTraffic>()

  closed(link: Carried): void {
    add(this.#closed, link)
  }

  /** Together with what went over links that are open. */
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
