import type { ConnectionTransport } from '../runtime/ports.ts'
import type { Connection } from './connection.ts'

/** The connections of one host: to each other host at most one of each transport. Clones share a peer. */
export class Connections {
  readonly #of = new Map<string, readonly Connection[]>()

  /** The one made first, or that of the transport asked for. */
  get(peer: string, transport?: ConnectionTransport): Connection | undefined {
    return this.to(peer).find((connection) => transport === undefined || connection.transport === transport)
  }

  to(peer: string): readonly Connection[] {
    return this.#of.get(peer) ?? []
  }

  add(peer: string, connection: Connection): void {
    this.#of.set(peer, [...this.to(peer).filter((other) => other !== connection), connection])
  }

  delete(peer: string, connection: Connection): boolean {
    const known = this.to(peer)
    const left = known.filter((other) => other !== connection)
    if (left.length === 0) this.#of.delete(peer)
    else this.#of.set(peer, left)
    return left.length < known.length
  }

  peers(): string[] {
    return [...this.#of.keys()]
  }

  all(): Connection[] {
    return [...this.#of.values()].flat()
  }
}
