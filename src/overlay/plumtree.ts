import { MeshError } from '../../protocols/errors.ts'
import {
  decodeChannels,
  decodeGraft,
  decodeHave,
  decodeOffer,
  encodeChannels,
  encodeGossip,
  encodeGraft,
  encodeHave,
  encodeOffer,
  Gossip,
  idOf
} from '../../protocols/plumtree/codec.ts'
import {
  ANNOUNCED,
  ASKED,
  FRAME,
  MAX_ANNOUNCEMENTS,
  MAX_PAYLOAD_BYTES,
  PLUMTREE
} from '../../protocols/plumtree/constants.ts'
import type { Announcement } from '../../protocols/plumtree/messages.ts'
import type { Broadcast, Clock, Host } from '../base/ports.ts'
import { Wakeup } from '../base/wakeup.ts'
import type { Lane, Link, LinkHandler, Links } from '../links/types.ts'
import { PeerQuota } from '../network/core/peer-quota.ts'
import { Plumtree, type PlumtreeEffect, type PlumtreeInput } from './core/plumtree/plumtree.ts'

export interface PlumtreeComponents {
  links: Links
  clock: Clock
  host?: Pick<Host, 'roundTrip'>
}

/** A backlog counts as arriving for this long after it last advanced. That covers one Noise message on a slow link. */
const STALL_MS = 2_500

/**
 * Drives Plumtree over the links to overlay neighbours. A node delivers the channels that it has joined, and forwards all
 * channels unless its link is slow.
 */
export class PlumtreeBroadcast implements Broadcast, LinkHandler {
  readonly protocol = PLUMTREE
  readonly lanes = ['control', 'normal'] as const
  readonly upkeep = true
  readonly counted = new Set<number>([FRAME.gossip])
  onMessage: Broadcast['onMessage'] = () => 'unproven'
  readonly #links: Links
  readonly #clock: Clock
  readonly #tree: Plumtree<Uint8Array>
  readonly #joined = new Set<string>()
  readonly #neighbours = new Set<string>()
  /** The open links on which payloads were pushed. */
  readonly #pushing = new Map<string, Link>()
  readonly #announced: PeerQuota
  readonly #asked: PeerQuota
  readonly #wakeup: Wakeup
  #stopped = false

  constructor({ links, clock, host }: PlumtreeComponents) {
    this.#links = links
    this.#clock = clock
    this.#tree = new Plumtree(
      {},
      {
        isArriving: (peer) => clock.monotonic() - links.movedAt(peer, PLUMTREE) < STALL_MS,
        roundTrip: (peer) => host?.roundTrip?.(peer) ?? 0
      }
    )
    this.#announced = new PeerQuota(ANNOUNCED, clock.monotonic())
    this.#asked = new PeerQuota(ASKED, clock.monotonic())
    const wake = (): void => this.#handle({ kind: 'wake' })
    this.#wakeup = new Wakeup(clock, () => this.#tree.due, wake)
    links.register(this)
  }

  join(channel: string): void {
    this.#joined.add(channel)
    this.#handle({ kind: 'joined', channels: this.#joined })
  }

  leave(channel: string): void {
    this.#joined.delete(channel)
    this.#handle({ kind: 'joined', channels: this.#joined })
  }

  /** Every neighbour carries every channel, or does so on request. */
  subscribers(_channel: string): string[] {
    return [...this.#neighbours]
  }

  backlog(peer: string): number {
    const progress = this.#pushing.get(peer)?.progress
    return progress?.undelivered(progress.mark()) ?? 0
  }

  /** Rejects with `ERR_MESSAGE_TOO_LARGE`, with `ERR_LIMIT` for an overlong channel name, or with `ERR_STOPPED`. */
  async publish(channel: string, bytes: Uint8Array): Promise<void> {
    if (this.#stopped) throw new MeshError('ERR_STOPPED', 'the node is stopped')
    if (bytes.length === 0 || bytes.length > MAX_PAYLOAD_BYTES) {
      const text = `A broadcast must have 1 to ${MAX_PAYLOAD_BYTES} bytes, not ${bytes.length}.`
      throw new MeshError('ERR_MESSAGE_TOO_LARGE', text)
    }
    this.#handle({ kind: 'publish', id: idOf(bytes), payload: encodeGossip(channel, bytes, 1), channel })
  }

  neighbourUp(peer: string, fanout?: number): void {
    this.#neighbours.add(peer)
    this.#handle({ kind: 'neighbour-up', peer, ...(fanout !== undefined && { fanout }) })
  }

  neighbourDown(peer: string): void {
    this.#neighbours.delete(peer)
    this.#handle({ kind: 'neighbour-down', peer })
  }

  stop(): void {
    this.#stopped = true
    this.#wakeup.stop()
  }

  frame(link: Link, kind: number, body: Uint8Array): void {
    const from = link.peer
    switch (kind) {
      case FRAME.gossip: {
        // The frame's buffer is borrowed. Copy it once, and share the copy among all pushes.
        const gossip = new Gossip(Uint8Array.from(body))
        const { id, hops, channel, body: payload } = gossip
        payload[0] = Math.min(hops + 1, 255)
        this.#handle({ kind: 'gossip', from, id, hops, payload, channel })
        link.consumed(body.length)
        break
      }
      case FRAME.have: {
        const items = decodeHave(body)
        if (this.#announced.take(from, items.length, this.#clock.monotonic()))
          this.#handle({ kind: 'have', from, items })
        break
      }
      case FRAME.graft: {
        const id = decodeGraft(body)
        if (this.#asked.take(from, 1, this.#clock.monotonic())) this.#handle({ kind: 'graft', from, id })
        break
      }
      case FRAME.prune:
        this.#handle({ kind: 'prune', from })
        break
      case FRAME.channels: {
        const channels = decodeChannels(body)
        if (this.#asked.take(from, 1, this.#clock.monotonic())) this.#handle({ kind: 'channels', from, channels })
        break
      }
      case FRAME.offer: {
        const offer = decodeOffer(body)
        if (this.#announced.take(from, 1, this.#clock.monotonic())) this.#handle({ kind: 'offer', from, ...offer })
        break
      }
      default:
        throw new MeshError('ERR_PROTOCOL', `plumtree: unknown frame kind ${kind}`)
    }
  }

  closed(link: Link): void {
    if (this.#pushing.get(link.peer) === link) this.#pushing.delete(link.peer)
  }

  #handle(input: PlumtreeInput<Uint8Array>): void {
    if (this.#stopped) return
    const effects: PlumtreeEffect<Uint8Array>[] = []
    this.#tree.handle(input, this.#clock.monotonic(), effects)
    for (const effect of effects) this.#perform(effect)
    this.#wakeup.arm()
  }

  #perform(effect: PlumtreeEffect<Uint8Array>): void {
    switch (effect.kind) {
      case 'push':
        for (const peer of effect.to) this.#push(peer, effect)
        break
      case 'announce':
        this.#announce(effect.to, effect.items)
        break
      case 'graft':
        this.#sendFrame(effect.to, FRAME.graft, encodeGraft(effect.id))
        break
      case 'prune':
        this.#sendFrame(effect.to, FRAME.prune, NOTHING)
        break
      case 'channels':
        this.#sendFrame(effect.to, FRAME.channels, encodeChannels(effect.channels))
        break
      case 'offer':
        for (const peer of effect.to) this.#sendFrame(peer, FRAME.offer, encodeOffer(effect))
        break
      case 'discard': {
        // A link can hold 5 MiB, which would fill 1 Mbit/s for 40 s.
        const link = this.#pushing.get(effect.to)
        if (link?.progress.isSending)
          link.abort(new MeshError('ERR_LINK_CLOSED', 'the link is too slow for its broadcasts'))
        break
      }
      case 'deliver':
        this.#deliver(effect.payload, effect.hops)
        break
    }
  }

  /** If the link's queue is full, announces the payload instead, so that the peer can request it later. */
  #push(peer: string, { id, hops, payload }: { id: string; hops: number; payload: Uint8Array }): void {
    try {
      const link = this.#link(peer, 'normal')
      if (link === undefined) return
      this.#pushing.set(peer, link)
      link.send(FRAME.gossip, payload, true)
    } catch (error) {
      if (!(error instanceof MeshError)) throw error
      this.#announce([peer], [{ id, hops: hops - 1 }])
    }
  }

  #announce(to: readonly string[], items: readonly Announcement[]): void {
    for (let from = 0; from < items.length; from += MAX_ANNOUNCEMENTS) {
      const body = encodeHave(items.slice(from, from + MAX_ANNOUNCEMENTS))
      for (const peer of to) this.#sendFrame(peer, FRAME.have, body)
    }
  }

  #sendFrame(peer: string, kind: number, body: Uint8Array): void {
    this.#link(peer, 'control')?.send(kind, body, false)
  }

  /** Undefined once the links are stopped. */
  #link(peer: string, lane: Lane): Link | undefined {
    try {
      return this.#links.to(peer, PLUMTREE, lane)
    } catch {
      return undefined
    }
  }

  #deliver(body: Uint8Array, hops: number): void {
    const { channel, payload } = new Gossip(body)
    if (this.#joined.has(channel)) void this.onMessage(channel, payload, hops)
  }
}

const NOTHING = new Uint8Array(0)
