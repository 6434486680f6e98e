/** Simulated epidemic broadcast, standing in for gossipsub. */

import { MeshError } from '../../protocols/errors.ts'
import type { Broadcast } from '../base/ports.ts'
import type { HostEnvironment, SimulatedHost } from './host.ts'

/** The latest incarnation of each host's broadcast service, by PeerId and by label. */
export type Broadcasts = Map<string, SimulatedBroadcast>

interface Message {
  readonly channel: string
  readonly bytes: Uint8Array
  /** The peers to which a copy has been sent. */
  readonly heard: Set<string>
}

/** The copies of a message that descend from one first hop. Their arrivals are all scheduled when it is sent. */
interface Branch {
  isLost: boolean
}

/**
 * Hosts announce their channels to connected peers. A message spreads from subscriber to subscriber and reaches each at
 * most once, excluding the publisher. A lost message is not retransmitted. Where bandwidth is limited, messages take
 * turns with the connection's channels.
 *
 * Gossipsub does not flush its streams, so a host that stops loses the messages that have not reached their first hop.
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

  backlog(peer: string): number {
    return this.#host.connectionTo(peer)?.unsent(this.#host) ?? 0
  }

  async publish(channel: string, bytes: Uint8Array): Promise<void> {
    if (!this.#host.online) throw new MeshError('ERR_STOPPED', 'The host is not started.')
    this.#spread({ channel, bytes, heard: new Set([this.#host.peer]) }, 0)
  }

  #spread(message: Message, hopsSoFar: number): void {
    const { medium } = this.#environment
    const { channel, bytes, heard } = message
    const bearers: { bearer: SimulatedBroadcast; time: number; hops: number; parent?: Branch }[] = [
      { bearer: this, time: medium.time.now, hops: hopsSoFar + 1 }
    ]
    for (const { bearer, time, hops, parent } of bearers) {
      const from = bearer.#host.label
      for (const peer of bearer.subscribers(channel)) {
        const receiver = bearer.#of(peer)
        if (receiver === undefined || heard.has(peer) || bearer.#host.connectionTo(peer)?.forgotten) continue
        const to = receiver.#host.label
        if (medium.isCut(from, to)) continue
        heard.add(peer)
        if (medium.loses(from, to)) medium.trace.add(time, from, to, 'lost', channel, bytes)
        else if (medium.rate(from, to) < Number.POSITIVE_INFINITY) {
          if (bearer === this) this.#transfer(receiver, message, hops)
          else medium.time.at(time, () => parent!.isLost || bearer.#transfer(receiver, message, hops))
        } else {
          const arrival = time + medium.latency(from, to)
          const branch = parent ?? { isLost: false }
          const isLost = (): boolean => (branch.isLost ||= parent === undefined && this.#host.stopped)
          receiver.#receiveAt(arrival, from, message, hops, isLost)
          bearers.push({ bearer: receiver, time: arrival, hops: hops + 1, parent: branch })
        }
      }
    }
  }

  /** The arrival time depends on other traffic, so the next hops are chosen on arrival. */
  #transfer(receiver: SimulatedBroadcast, message: Message, hops: number): void {
    this.#host.connectionTo(receiver.#host.peer)?.transfer(this.#host, message.bytes, () => {
      receiver.#receiveAt(this.#environment.medium.time.now, this.#host.label, message, hops)
      receiver.#spread(message, hops)
    })
  }

  #receiveAt(arrival: number, from: string, { channel, bytes }: Message, hops: number, isLost?: () => boolean): void {
    const { medium } = this.#environment
    medium.time.at(arrival, () => isLost?.() || this.#receive(from, channel, new Uint8Array(bytes), hops))
    const kept = medium.replay()
    if (kept === undefined) return
    // A host's latest incarnation is never removed from the map.
    const again = () => this.#registry.get(this.#host.peer)!.#receive(from, channel, new Uint8Array(bytes), hops)
    medium.time.at(arrival + kept, again)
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
