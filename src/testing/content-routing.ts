/** A simulated DHT, standing in for Kademlia. */

import { PROVIDER_LIFETIME, REPLICAS } from '../../protocols/directory/constants.ts'
import { MeshError } from '../../protocols/errors.ts'
import { fnv1a } from '../base/core/hash.ts'
import { abortable } from '../base/deadline.ts'
import type { ContentRouting, WaitOptions } from '../base/ports.ts'
import type { HostEnvironment, SimulatedHost } from './host.ts'

/** The latest incarnation of each host's DHT node, by PeerId. */
export type Tables = Map<string, SimulatedRouting>
type Check = (key: string, value: Uint8Array) => Promise<boolean>
type Choose = (key: string, values: Uint8Array[]) => number

/**
 * A record is stored on the k reachable hosts nearest to its key, and is lost with them. A lookup takes two round
 * trips, which approximates Kademlia in a small mesh.
 */
export class SimulatedRouting implements ContentRouting {
  readonly #host: SimulatedHost
  readonly #environment: HostEnvironment
  readonly #registry: Tables
  readonly #values = new Map<string, Uint8Array>()
  /** When each provider record was stored, by key and peer. */
  readonly #providers = new Map<string, Map<string, number>>()
  readonly #checks = new Map<string, Check>()
  readonly #choices = new Map<string, Choose>()

  constructor(host: SimulatedHost, environment: HostEnvironment, registry: Tables) {
    this.#host = host
    this.#environment = environment
    this.#registry = registry
  }

  validate(prefix: string, check: Check): void {
    this.#checks.set(prefix, check)
  }

  select(prefix: string, choose: Choose): void {
    this.#choices.set(prefix, choose)
  }

  async provide(key: string, options: WaitOptions = {}): Promise<void> {
    for (const table of [this, ...(await this.#lookUp(key, 'provide', options))]) {
      const providers = table.#providers.get(key) ?? new Map<string, number>()
      table.#providers.set(key, providers.set(this.#host.peer, this.#environment.medium.time.now))
    }
  }

  async *findProviders(key: string, options: WaitOptions = {}): AsyncIterable<string> {
    const found = new Set<string>()
    yield* this.#newProviders(this, key, found)
    for (const table of await this.#lookUp(key, 'find-providers', options)) yield* this.#newProviders(table, key, found)
  }

  *#newProviders(table: SimulatedRouting, key: string, found: Set<string>): Iterable<string> {
    const { hosts, medium } = this.#environment
    for (const [peer, storedAt] of table.#providers.get(key) ?? []) {
      if (found.has(peer) || medium.time.now - storedAt >= PROVIDER_LIFETIME) continue
      found.add(peer)
      this.#host.learn(peer, hosts.get(peer)?.addresses() ?? [])
      yield peer
    }
  }

  async put(key: string, value: Uint8Array, options: WaitOptions = {}): Promise<number> {
    let taken = 0
    for (const table of await this.#lookUp(key, 'put', options)) {
      if (await table.#take(key, new Uint8Array(value))) taken++
    }
    await this.#take(key, new Uint8Array(value))
    return taken
  }

  async get(key: string, options: WaitOptions = {}): Promise<Uint8Array | undefined> {
    const values: Uint8Array[] = []
    for (const table of [this, ...(await this.#lookUp(key, 'get', options))]) {
      const value = table.#values.get(key)
      if (value !== undefined && (await this.#accepts(key, value))) values.push(new Uint8Array(value))
    }
    const choose = byPrefix(this.#choices, key)
    return values.length > 1 && choose !== undefined ? values[choose(key, values)] : values[0]
  }

  async #take(key: string, value: Uint8Array): Promise<boolean> {
    if (!(await this.#accepts(key, value))) return false
    const former = this.#values.get(key)
    const choose = byPrefix(this.#choices, key)
    if (former !== undefined && choose !== undefined && choose(key, [value, former]) !== 0) return false
    this.#values.set(key, value)
    return true
  }

  async #accepts(key: string, value: Uint8Array): Promise<boolean> {
    const check = byPrefix(this.#checks, key)
    return check === undefined || check(key, value)
  }

  /** Waits for the lookup latency, then returns the DHT nodes nearest to the key. */
  async #lookUp(key: string, event: string, options: WaitOptions): Promise<SimulatedRouting[]> {
    const { medium } = this.#environment
    const lookup = new Promise<void>((resolve) => {
      const trip = () => medium.latency(this.#host.label)
      const trips = trip() + trip() + trip() + trip()
      medium.time.at(medium.time.now + trips, resolve)
    })
    await abortable(lookup, options.signal)
    const nearest = this.#reachable()
      .map((table) => ({ table, distance: distance(key, table.#host.peer) }))
      .sort((a, b) => a.distance - b.distance)
      .slice(0, REPLICAS)
    if (nearest.length === 0) throw new MeshError('ERR_PEER_UNREACHABLE', 'No DHT peer is reachable.')
    for (const { table } of nearest) medium.trace.add(medium.time.now, this.#host.label, table.#host.label, event, key)
    return nearest.map(({ table }) => table)
  }

  /** The other hosts that are transitively connected to this one and not partitioned from it. */
  #reachable(): SimulatedRouting[] {
    const { medium, hosts } = this.#environment
    const reached = new Set([this.#host.peer])
    for (const peer of reached) {
      const host = hosts.get(peer)
      for (const next of host?.connected() ?? []) {
        const label = hosts.get(next)?.label
        if (label !== undefined && hosts.get(next)?.online && !medium.isCut(this.#host.label, label)) reached.add(next)
      }
    }
    reached.delete(this.#host.peer)
    return [...reached].flatMap((peer) => this.#registry.get(peer) ?? [])
  }
}

function byPrefix<T>(table: Map<string, T>, key: string): T | undefined {
  for (const [prefix, value] of table) if (key.startsWith(prefix)) return value
  return undefined
}

/** Replaces the XOR metric. Any order on which all hosts agree is sufficient. */
function distance(key: string, peer: string): number {
  return fnv1a(`${key}\n${peer}`) >>> 0
}
