/** Subscriber side of a partial view: keeps the publishers of this node's patterns in its view. */

import { MeshError } from '../../../protocols/errors.ts'
import { MAX_TRACKED_PEERS } from '../../base/core/collections/bounded-map.ts'
import type { Timer } from '../../base/ports.ts'
import type { PubSubComponents } from '../common/types.ts'

/** Why a publisher cannot serve this node: its view has no room, this node's has none, or it could not be dialled. */
export type Obstacle = 'publisher-full' | 'subscriber-full' | 'unreachable'

export interface PinnedPublishersComponents extends PubSubComponents {
  /** The peer was added or removed. */
  changed(peer: string): void
  /** A publisher of the pattern cannot serve this node. */
  unserved(publisher: string, pattern: string, obstacle: Obstacle): void
}

interface Meeting {
  readonly pattern: string
  /** The local version that the publisher must hold. */
  readonly version: number
  /** Monotonic ms. */
  readonly deadline: number
  /** Undefined if a broadcast has revealed the publisher. */
  answer: (() => void) | undefined
}

const POLL_MS = 10
/** How long two connected nodes may take to admit each other to their views. */
const MEETING_TIMEOUT_MS = 10_000

/** How long a publisher that was declared dead stays pinned. It may not have noticed, and then does not ask again. */
const DEAD_PIN_MS = 600_000

/** A publisher stays pinned until it has left or has long been dead, or until this node lists no pattern. */
export class PinnedPublishers {
  readonly #c: PinnedPublishersComponents
  readonly #publishers = new Set<string>()
  readonly #meetings = new Map<string, Meeting>()
  /** When each pinned publisher was declared dead, in monotonic ms, oldest first. */
  readonly #dead = new Map<string, number>()
  readonly #dialling = new Set<string>()
  readonly #stopped = new AbortController()
  #timer: Timer | undefined

  constructor(components: PinnedPublishersComponents) {
    this.#c = components
  }

  has(peer: string): boolean {
    return this.#publishers.has(peer)
  }

  /** Pins a publisher. Calls `answer` once both nodes hold each other in their views, or have failed to. */
  meet(peer: string, pattern: string, answer?: () => void): void {
    const { membership, clock, changed } = this.#c
    const deadline = clock.monotonic() + MEETING_TIMEOUT_MS
    const meeting = this.#meetings.get(peer) ?? { pattern, version: membership.version, deadline, answer }
    meeting.answer = answer
    this.#meetings.set(peer, meeting)
    this.#publishers.add(peer)
    changed(peer)
    this.#check(peer, meeting)
    this.#poll()
  }

  /**
   * Handles a broadcast that matches the pattern. The publisher has failed to pin or dial this node, but its full view
   * admits a connected peer in place of an unconnected one.
   */
  discovered(peer: string, pattern: string): void {
    const isPinned = this.#publishers.has(peer) && this.#c.host.isConnected(peer)
    if (isPinned || this.#meetings.has(peer) || this.#meetings.size >= MAX_TRACKED_PEERS) return
    this.meet(peer, pattern)
    void this.connect(peer)
  }

  async connect(peer: string): Promise<void> {
    const { host, membership, directory } = this.#c
    const { signal } = this.#stopped
    if (host.isConnected(peer) || this.#dialling.has(peer)) return
    this.#dialling.add(peer)
    try {
      const isMember = membership.member(peer) !== undefined
      // Without the record, a path through other nodes may still work.
      const location = isMember ? undefined : await directory.locate(peer, { signal }).catch(() => undefined)
      if (location !== undefined) host.learn(peer, location.addresses)
      await host.dial(peer, { signal, detour: true })
    } catch (error) {
      // The next broadcast or repair tries again.
      if (!(error instanceof MeshError)) throw error
    } finally {
      this.#dialling.delete(peer)
    }
  }

  #poll(): void {
    if (this.#meetings.size === 0 || this.#stopped.signal.aborted) return
    this.#timer ??= this.#c.clock.after(POLL_MS, () => {
      this.#timer = undefined
      for (const [peer, meeting] of this.#meetings) this.#check(peer, meeting)
      this.#poll()
    })
  }

  #check(peer: string, { pattern, version, deadline, answer }: Meeting): void {
    const { host, membership, clock, unserved } = this.#c
    const member = membership.member(peer)
    const holds = member?.state === 'alive' || member?.state === 'suspect'
    const held = membership.versionAt(peer)
    if (!(holds && held !== undefined && held >= version) && clock.monotonic() < deadline) return
    this.#meetings.delete(peer)
    if (!holds) this.remove(peer)
    if (membership.hasExchanged(peer) && host.isConnected(peer)) {
      if (member === undefined) unserved(peer, pattern, 'subscriber-full')
      if (holds && held === undefined) unserved(peer, pattern, 'publisher-full')
    } else if (member === undefined && answer === undefined) unserved(peer, pattern, 'unreachable')
    answer?.()
  }

  /** Unpins a publisher, unless it has just asked to be pinned. */
  remove(peer: string): void {
    if (!this.#meetings.has(peer) && this.#publishers.delete(peer)) this.#c.changed(peer)
  }

  declaredDead(peer: string): void {
    this.#dead.delete(peer)
    if (this.#publishers.has(peer)) this.#dead.set(peer, this.#c.clock.monotonic())
  }

  /** Unpins the dead publishers that have not returned. */
  review(): void {
    const { membership, clock } = this.#c
    for (const [peer, since] of this.#dead) {
      if (clock.monotonic() - since < DEAD_PIN_MS && this.#dead.size <= MAX_TRACKED_PEERS) return
      this.#dead.delete(peer)
      const state = membership.member(peer)?.state
      if (state !== 'alive' && state !== 'suspect') this.remove(peer)
    }
  }

  clear(): void {
    for (const peer of this.#publishers) this.remove(peer)
  }

  stop(): void {
    this.#stopped.abort()
    this.#timer?.cancel()
  }
}
