/** Sends and receives membership messages over links. */

import { MeshError } from '../../protocols/errors.ts'
import { PROGRESS_BYTES } from '../../protocols/framing/constants.ts'
import { decodeMessage, encodeMessage } from '../../protocols/overlay/codec.ts'
import { OVERLAY_PROTOCOL } from '../../protocols/overlay/constants.ts'
import type { OverlayMessage } from '../../protocols/overlay/messages.ts'
import type { Host } from '../base/ports.ts'
import type { Transfer } from '../links/progress.ts'
import type { Link, LinkHandler } from '../links/types.ts'
import type { MembershipMachine } from './core/machine.ts'
import type { Traffic } from './core/types.ts'
import { COUNTED_KINDS, isCounted, MembershipInbox } from './inbox.ts'
import type { MembershipInit } from './types.ts'

export interface OverlayListener {
  /** While this is false, messages are dropped in both directions. */
  isRunning(): boolean
  allUsedAt(): number
  heard(peer: string): void
  receive(from: string, message: OverlayMessage): void
  /** The peer does not support the protocol. */
  foreign(peer: string): void
}

export class OverlayLinks implements LinkHandler, Traffic {
  readonly protocol = OVERLAY_PROTOCOL
  readonly lanes = ['control'] as const
  readonly upkeep = true
  readonly counted = COUNTED_KINDS
  readonly #host: Host
  readonly #links: MembershipInit['links']
  readonly #listener: OverlayListener
  readonly #inbox: MembershipInbox
  /** Connected peers that do not support the protocol. */
  readonly #foreign = new Set<string>()
  /** The open links that each peer has sent on. */
  readonly #inbound = new Map<string, Set<Link>>()
  /** The latest large or backlogged frame to each peer. */
  readonly #transfers = new Map<string, { link: Link; transfer: Transfer }>()

  /** `members` is the view's capacity. */
  constructor(
    { host, links, clock }: MembershipInit,
    machine: MembershipMachine,
    members: number,
    listener: OverlayListener
  ) {
    this.#host = host
    this.#links = links
    this.#listener = listener
    this.#inbox = new MembershipInbox(
      machine,
      clock,
      members,
      (peer, bytes, signature) => host.verify(peer, bytes, signature),
      (from, message) => this.#receive(from, message),
      host
    )
    links.register(this)
  }

  /** True unless the peer is known to lack the protocol. */
  isSpokenBy(peer: string): boolean {
    return !this.#foreign.has(peer)
  }

  /** Forgets that a peer lacks the protocol, because it may only have been starting or stopping. */
  disconnected(peer: string): void {
    this.#foreign.delete(peer)
  }

  /** Best effort: the next anti-entropy exchange repairs any loss. */
  send(to: readonly string[], message: OverlayMessage): void {
    if (!this.#listener.isRunning()) return
    const { kind, body } = encodeMessage(message)
    for (const peer of to) {
      if (!this.#host.isConnected(peer)) continue
      try {
        for (const link of this.#linksTo(peer)) {
          // An ack ends the peer's wait in `announced`, so it must not overtake the changes that were sent before it.
          if (message.kind === 'ack') link.sendInOrder(kind, body)
          else link.send(kind, body, isCounted(message))
          if (body.length >= PROGRESS_BYTES || (isCounted(message) && this.isSending(peer)))
            this.#transfers.set(peer, { link, transfer: link.progress.mark() })
        }
      } catch (error) {
        if (!(error instanceof MeshError)) throw error
      }
    }
  }

  isSending(peer: string): boolean {
    const latest = this.#transfers.get(peer)
    return latest !== undefined && !latest.link.closed && latest.link.progress.undelivered(latest.transfer) > 0
  }

  isReceiving(peer: string): boolean {
    for (const link of this.#inbound.get(peer) ?? []) if (link.progress.isReceiving) return true
    return false
  }

  movedAt(peer: string): number {
    return this.#links.movedAt(peer)
  }

  usedAt(peer: string): number {
    return Math.max(this.#links.usedAt(peer), this.#listener.allUsedAt())
  }

  get isCrowded(): boolean {
    return this.#links.isCrowded === true
  }

  isTransferring(peer: string): boolean {
    return this.#links.isTransferring?.(peer) === true
  }

  receivedFrom(peer: string): number {
    return this.#host.receivedFrom?.(peer) ?? 0
  }

  /** Several inbound links may come from several processes with one identity. Our own link would reach only one. */
  #linksTo(peer: string): Iterable<Link> {
    const inbound = this.#inbound.get(peer)
    return inbound !== undefined && inbound.size > 1 ? inbound : [this.#links.to(peer, OVERLAY_PROTOCOL, 'control')]
  }

  frame(link: Link, kind: number, body: Uint8Array): void {
    const message = decodeMessage(kind, body)
    if (!this.#listener.isRunning()) return
    if (link.direction === 'inbound' && !link.closed) {
      this.#inbound.set(link.peer, (this.#inbound.get(link.peer) ?? new Set<Link>()).add(link))
    }
    this.#listener.heard(link.peer)
    this.#inbox.push(link, message, body.byteLength)
  }

  #receive(from: string, message: OverlayMessage): void {
    this.#foreign.delete(from)
    if (this.#listener.isRunning() && this.#host.isConnected(from)) this.#listener.receive(from, message)
  }

  closed(link: Link, error: Error | undefined): void {
    const { peer } = link
    if (this.#transfers.get(peer)?.link === link) this.#transfers.delete(peer)
    const inbound = this.#inbound.get(peer)
    if (inbound?.delete(link) && inbound.size === 0) this.#inbound.delete(peer)
    if (!(error instanceof MeshError) || error.code !== 'ERR_UNSUPPORTED') return
    this.#foreign.add(peer)
    this.#listener.foreign(peer)
  }
}
