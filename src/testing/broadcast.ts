import { MeshError } from '../../protocols/errors.ts'
import type { Broadcast } from '../runtime/ports.ts'
import type { SimulatedHost, Surroundings } from './host.ts'

/** Everybody's broadcast by PeerId and by label: the latest life of each. */
export type Broadcasts = Map<string, SimulatedBroadcast>

/**
 * Epidemic broadcast. Who has joined is announced to the directly connected; a message spreads along what its bearers
 * know of each other, reaches each at most once, and not the publisher. A loss here is final for the peer it strikes.
 */
export class SimulatedBroadcast implements Broadcast {
  onMessage: Broadcast['onMessage'] = () => 'unproven'
  readonly #host: SimulatedHost
  readonly #surroundings: Surroundings
  readonly #everybody: Broadcasts
  readonly #joined = new Set<string>()
  /** Channel → connected peers that said they joined it. */
  readonly #known = new Map<string, Set<string>>()

  constructor(host: SimulatedHost, surroundings: Surroundings, everybody: Broadcasts) {
    this.#host = host
    this.#surroundings = surroundings
    this.#everybody = everybody
    host.onAttached = (peer) => {
      for (const channel of this.#joined) this.#tell(peer, 'join', channel)
    }
    host.onDetached = (peer) => {
      for (const peers of this.#known.values()) peers.delete(peer)
    }
  }

  join(channel: string): void {
    if (this.#joined.has(channel)) return
    this.#joined.add(channel)
    for (const peer of this.#host.connected()) this.#tell(peer, 'join', channel)
  }

  leave(channel: string): void {
    if (!this.#joined.delete(channel)) return
    for (const peer of this.#host.connected()) this.#tell(peer, 'leave', channel)
  }

  subscribers(channel: string): string[] {
    return [...(this.#known.get(channel) ?? [])]
  }

  async publish(channel: string, bytes: Uint8Array): Promise<void> {
    if (!this.#host.online) throw new MeshError('ERR_STOPPED', 'the host is not started')
    const { medium } = this.#surroundings
    const heard = new Set([this.#host.peer])
    const bearers = [{ bearer: this as SimulatedBroadcast, time: medium.time.now, hops: 0 }]
    for (const { bearer, time, hops } of bearers) {
      for (const peer of bearer.subscribers(channel)) {
        const receiver = bearer.#of(peer)
        if (receiver === undefined || heard.has(peer) || medium.isCut(bearer.#host.label, receiver.#host.label))
          continue
        heard.add(peer)
        if (medium.loses()) {
          medium.trace.add(time, bearer.#host.label, receiver.#host.label, 'lost', channel, bytes)
          continue
        }
        const arrival = time + medium.latency()
        const { label } = bearer.#host
        medium.time.at(arrival, () => receiver.#hear(label, channel, new Uint8Array(bytes), hops + 1))
        const kept = medium.replay()
        if (kept !== undefined) {
          // The latest life of each is never removed.
          const again = () => this.#everybody.get(peer)!.#hear(label, channel, new Uint8Array(bytes), hops + 1)
          medium.time.at(arrival + kept, again)
        }
        bearers.push({ bearer: receiver, time: arrival, hops: hops + 1 })
      }
    }
  }

  /** The connected copy of a peer, if it has clones. */
  #of(peer: string): SimulatedBroadcast | undefined {
    return this.#everybody.get(this.#host.connectionTo(peer)?.peerOf(this.#host).label ?? peer)
  }

  #hear(from: string, channel: string, bytes: Uint8Array, hops: number): void {
    const { medium } = this.#surroundings
    if (!this.#host.online || !this.#joined.has(channel) || medium.isCut(from, this.#host.label)) return
    medium.trace.add(medium.time.now, from, this.#host.label, 'broadcast', channel, bytes)
    void this.onMessage(channel, bytes, hops)
  }

  #tell(peer: string, event: 'join' | 'leave', channel: string): void {
    const receiver = this.#of(peer)
    if (receiver === undefined) return
    const arrive = () => receiver.#told(this.#host.peer, event, channel)
    this.#host.connectionTo(peer)?.carry(this.#host, event, channel, arrive)
  }

  #told(peer: string, event: 'join' | 'leave', channel: string): void {
    const peers = this.#known.get(channel) ?? new Set()
    if (event === 'leave') peers.delete(peer)
    else if (this.#host.isConnected(peer)) peers.add(peer)
    this.#known.set(channel, peers)
  }
}
