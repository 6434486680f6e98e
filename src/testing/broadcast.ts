/** Simulated epidemic broadcast, standing in for gossipsub. */

import { MeshError } from '../../protocols/errors.ts'
import type { Broadcast } from '../base/ports.ts'
import type { HostEnvironment, SimulatedHost } from './host.ts'

/** The latest incarnation of each host's broadcast service, by PeerId and by label. */
export type Broadcasts = Map<string, SimulatedBroadcast>

/**
 * Hosts announce their channels to connected peers. A message spreads from subscriber to subscriber and reaches each at
 * most once, excluding the publisher. A lost message is not retransmitted.
 */
export class SimulatedBroadcast implements Broadcast {
  onMessage: Broadcast['onMessage'] = () => 'unproven'
  readonly #host: SimulatedHost
  readonly #environment: HostEnvironment
  readonly #registry: Broadcasts
  readonly #joined = new Set<string>()
  /** The connected subscribers of each channel. */
  readonly #known = new Map<string, Set<string>>()

  constructor(host: SimulatedHost, environment: HostEnvironment, registry: Broadcasts) {
    this.#host = host
    this.#environment = environment
    this.#registry = registry
    host.onAttached = (peer) => {
      for (const channel of this.#joined) this.#notify(peer, 'join', channel)
    }
    host.onDetached = (peer) => {
      for (const peers of this.#known.values()) peers.delete(peer)
    }
  }

  join(channel: string): void {
    if (this.#joined.has(channel)) return
    this.#joined.add(channel)
    for (const peer of this.#host.connected()) this.#notify(peer, 'join', channel)
  }

  leave(channel: string): void {
    if (!this.#joined.delete(channel)) return
    for (const peer of this.#host.connected()) this.#notify(peer, 'leave', channel)
  }

  subscribers(channel: string): string[] {
    return [...(this.#known.get(channel) ?? [])]
  }

  async publish(channel: string, bytes: Uint8Array): Promise<void> {
    if (!this.#host.online) throw new MeshError('ERR_STOPPED', 'The host is not started.')
    const { medium } = this.#environment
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
        medium.time.at(arrival, () => receiver.#receive(label, channel, new Uint8Array(bytes), hops + 1))
        const kept = medium.replay()
        if (kept !== undefined) {
          // A host's latest incarnation is never removed from the map.
          const again = () => this.#registry.get(peer)!.#receive(label, channel, new Uint8Array(bytes), hops + 1)
          medium.time.at(arrival + kept, again)
        }
        bearers.push({ bearer: receiver, time: arrival, hops: hops + 1 })
      }
    }
  }

  /** The connected copy of a peer, if it has clones. */
  #of(peer: string): SimulatedBroadcast | undefined {
    return this.#registry.get(this.#host.connectionTo(peer)?.peerOf(this.#host).label ?? peer)
  }

  #receive(from: string, channel: string, bytes: Uint8Array, hops: number): void {
    const { medium } = this.#environment
    if (!this.#host.online || !this.#joined.has(channel) || medium.isCut(from, this.#host.label)) return
    medium.trace.add(medium.time.now, from, this.#host.label, 'broadcast', channel, bytes)
    void this.onMessage(channel, bytes, hops)
  }

  #notify(peer: string, event: 'join' | 'leave', channel: string): void {
    const receiver = this.#of(peer)
    if (receiver === undefined) return
    const arrive = () => receiver.#onPeerEvent(this.#host.peer, event, channel)
    this.#host.connectionTo(peer)?.carry(this.#host, event, channel, arrive)
  }

  #onPeerEvent(peer: string, event: 'join' | 'leave', channel: string): void {
    const peers = this.#known.get(channel) ?? new Set()
    if (event === 'leave') peers.delete(peer)
    else if (this.#host.isConnected(peer)) peers.add(peer)
    this.#known.set(channel, peers)
  }
}
