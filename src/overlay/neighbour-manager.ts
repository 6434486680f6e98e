import { MeshError } from '../../protocols/errors.ts'
import { decodeHyParView, encodeHyParView } from '../../protocols/hyparview/codec.ts'
import { HYPARVIEW, RATE_LIMIT } from '../../protocols/hyparview/constants.ts'
import type { HyParViewMessage } from '../../protocols/hyparview/messages.ts'
import type { Clock, Host } from '../base/ports.ts'
import type { Link, LinkHandler, Links } from '../links/types.ts'
import { PeerQuota } from '../network/core/peer-quota.ts'
import type { Topology, TopologyEffect, TopologyInput } from './core/topology.ts'

/** Peers whose addresses are remembered from what others said. Beyond, all are forgotten: the membership view has most. */
const MAX_BOOK = 4_096

export interface NeighbourManagerComponents {
  host: Host
  links: Links
  clock: Clock
  /** Where a member listens, by its own signed word. */
  addressesOf: (peer: string) => readonly string[] | undefined
  up: (peer: string) => void
  down: (peer: string) => void
  /** The peer does without its connection with us, and lives; or does so no longer. */
  parting: (peer: string, parting: boolean) => void
}

/** Carries out what a topology decides; undefined while the node has none. */
export class NeighbourManager implements LinkHandler {
  readonly protocol = HYPARVIEW
  readonly lanes = ['control'] as const
  readonly upkeep = true
  readonly #components: NeighbourManagerComponents
  readonly #book = new Map<string, readonly string[]>()
  readonly #heeded: PeerQuota
  #topology: Topology | undefined

  constructor(components: NeighbourManagerComponents) {
    this.#components = components
    this.#heeded = new PeerQuota(RATE_LIMIT, components.clock.monotonic())
    components.links.register(this)
  }

  get active(): boolean {
    return this.#topology !== undefined
  }

  get peers(): string[] {
    return [...(this.#topology?.neighbours ?? [])]
  }

  has(peer: string): boolean {
    for (const neighbour of this.#topology?.neighbours ?? []) if (neighbour === peer) return true
    return false
  }

  /** The next topology begins with the links of the former, so that nothing is cut off meanwhile. */
  use(topology: Topology | undefined): void {
    const { peers } = this
    if (topology === undefined) this.handle({ kind: 'leave' })
    this.#topology = topology
    if (peers.length > 0) this.handle({ kind: 'adopt', peers })
  }

  handle(input: TopologyInput): void {
    const effects: TopologyEffect[] = []
    this.#topology?.handle(input, this.#components.clock.monotonic(), effects)
    for (const effect of effects) this.#perform(effect)
  }

  /** Says that the connection is not needed here: who holds us for a neighbour hears that we are none. */
  release(peer: string): void {
    this.#send(peer, { kind: 'disconnect', alive: true, heir: undefined })
  }

  frame(link: Link, kind: number, body: Uint8Array): void {
    const { host, clock, parting, addressesOf } = this.#components
    if (!this.#heeded.take(link.peer, 1, clock.monotonic())) return
    const message = decodeHyParView(kind, body, (peer, addresses) => {
      // Of a member its own word counts: whoever could add addresses to those would keep others from dialling it.
      if (peer === host.peer || addresses.length === 0 || addressesOf(peer) !== undefined) return
      if (this.#book.size >= MAX_BOOK) this.#book.clear()
      this.#book.set(peer, addresses)
      host.learn(peer, addresses)
    })
    if (message.kind === 'disconnect') parting(link.peer, true)
    this.handle({ kind: 'receive', from: link.peer, message })
  }

  closed(link: Link, error: Error | undefined): void {
    // In good order: it was idle, and the connection may be there as before.
    if (link.direction === 'outbound' && error !== undefined) this.handle({ kind: 'unreachable', peer: link.peer })
  }

  #perform(effect: TopologyEffect): void {
    switch (effect.kind) {
      case 'send':
        this.#send(effect.to, effect.message)
        break
      case 'neighbour-up':
        this.#components.parting(effect.peer, false)
        this.#components.up(effect.peer)
        break
      case 'neighbour-down':
        this.#components.down(effect.peer)
        break
    }
  }

  #send(to: string, message: HyParViewMessage): void {
    const { host, links } = this.#components
    const { kind, body } = encodeHyParView(message, host.peer, (peer) => this.#addressesOf(peer))
    try {
      links.to(to, HYPARVIEW, 'control').send(kind, body, false)
    } catch (error) {
      // The links are stopped.
      if (!(error instanceof MeshError)) throw error
    }
  }

  #addressesOf(peer: string): readonly string[] {
    const { host, addressesOf } = this.#components
    return peer === host.peer ? host.addresses() : (addressesOf(peer) ?? this.#book.get(peer) ?? [])
  }
}
