import type { ConnectionTransport } from '../base/ports.ts'
import type { SimulatedConnection } from './connection.ts'

/** The connection table of a simulated host, oldest first for each peer. Clones share a PeerId. */
export class SimulatedConnections {
  readonly #of = new Map<string, readonly SimulatedConnection[]>()

  /** Returns the connection over `transport`, or the oldest if no transport is given. */
  get(peer: string, transport?: ConnectionTransport): SimulatedConnection | undefined {
    return this.to(peer).find((connection) => transport === undefined || connection.transport === transport)
  }

  to(peer: string): readonly SimulatedConnection[] {
    return this.#of.get(peer) ?? []
  }

  add(peer: string, connection: SimulatedConnection): void {
    this.#of.set(peer, [...this.to(peer).filter((other) => other !== connection), connection])
  }

  delete(peer: string, connection: SimulatedConnection): boolean {
    const known = this.to(peer)
    const left = known.filter((other) => other !== connection)
    if (left.length === 0) this.#of.delete(peer)
    else this.#of.set(peer, left)
    return left.length < known.length
  }

  peers(): string[] {
    return [...this.#of.keys()]
  }

  all(): SimulatedConnection[] {
    return [...this.#of.values()].flat()
  }
}
