import type { FormerPeer, Rejoining, RejoinOutcome } from '../base/ports.ts'
import type { SimulatedHost } from './host.ts'
import { parseAddress } from './identity.ts'

/** The simulated rejoin check. It reads the tag of the addressed machine directly, and takes no time. */
export class SimulatedRejoining implements Rejoining {
  tag = ''
  readonly #host: SimulatedHost
  readonly #byLabel: Map<string, SimulatedRejoining>

  constructor(host: SimulatedHost, byLabel: Map<string, SimulatedRejoining>) {
    this.#host = host
    this.#byLabel = byLabel.set(host.label, this)
  }

  async dial({ tag, addresses: [address] }: FormerPeer, signal: AbortSignal): Promise<RejoinOutcome> {
    const answer = this.#byLabel.get(parseAddress(address).label)?.tag
    if (tag !== undefined && answer !== tag) return answer ? 'moved' : 'unreachable'
    return this.#host.dial(address!, { signal }).then(
      () => 'connected',
      () => 'unreachable'
    )
  }
}
