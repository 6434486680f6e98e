/** Keeps a node with a crowded view connected to a node with a whole view. */

import { MAX_REFERRALS } from '../../protocols/directory/inquiry.ts'
import { BoundedMap } from '../base/core/collections/bounded-map.ts'
import type { Timer } from '../base/ports.ts'
import { hasWholeView } from '../membership/core/crowding.ts'
import type { DirectoryInit } from './types.ts'

type Referral = readonly [peer: string, addresses: readonly string[]]

export interface Reply {
  readonly isWhole: boolean
  /** The whole nodes among the peer and its contacts. The peer comes first if it is whole. */
  readonly referrals: readonly Referral[]
  /** False if a list of backlogs was requested, and the peer has no complete one. */
  readonly isComplete: boolean
}

const TICK_MS = 1_000
/** Shorter than the time after which an unused connection is closed. */
const POLL_MS = 20_000
/** A lookup asks several neighbours at once, because one may be silent. A poll asks one. */
const ASKED_NEIGHBOURS = 3
/** A peer could keep referring to further peers. */
const MAX_VISITS = 4 * MAX_REFERRALS

/**
 * A small view passes on only its own members, so the whole views would lack a node that has only such neighbours. A crowded
 * node therefore keeps a connection to one whole node, its *anchor*, which also lists the backlogs for its lookups. The
 * anchor is a neighbour in the overlay if possible. Otherwise it is another contact or a node that a neighbour refers to, and
 * the overlay is asked to make it a neighbour.
 */
export class Anchor {
  readonly #c: DirectoryInit
  readonly #inquire: (peer: string, wantsList: boolean) => Promise<Reply>
  #peer: string | undefined
  #addresses: readonly string[] = []
  /** The nodes that were whole when this node last heard of them. One that has become crowded stays until its list has arrived. */
  readonly #candidates = new BoundedMap<string, readonly string[]>(2 * MAX_REFERRALS)
  /** Selects the neighbours to ask. It advances whenever none of them has answered as a whole node. */
  #rotation = 0
  #pause = TICK_MS
  /** In monotonic ms. Infinite during a poll. */
  #dueAt = 0
  #timer: Timer | undefined
  #isStopped = false

  constructor(components: DirectoryInit, inquire: (peer: string, wantsList: boolean) => Promise<Reply>) {
    this.#c = components
    this.#inquire = inquire
    components.membership.onCrowded(() => {
      this.#timer?.cancel()
      this.#peer = undefined
      this.#pause = TICK_MS
      this.#dueAt = 0
      if (components.membership.crowded && !this.#isStopped) this.#schedule()
    })
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  get #isConnected(): boolean {
    return this.#peer !== undefined && this.#c.host.isConnected(this.#peer)
  }

  referrals(): Referral[] {
    const { membership } = this.#c
    if (membership.crowded) return this.#isConnected ? [[this.#peer!, this.#addresses]] : []
    if (!membership.isJoined) return []
    return [[membership.self.peer, membership.self.addresses], ...this.#wholeContacts().slice(0, MAX_REFERRALS - 1)]
  }

  #wholeContacts(): Referral[] {
    const { membership } = this.#c
    const members = membership.contacts().map((peer) => membership.member(peer))
    return members.filter(hasWholeView).map((member) => [member!.record.peer, member!.record.addresses])
  }

  /**
   * Asks the neighbours, and then the candidates, until a whole node answers. Returns whether that answer is complete. If
   * no node is whole, it returns whether a neighbour and all candidates have answered in full.
   */
  async consult(wantsList: boolean): Promise<boolean> {
    const ask = async (peer: string): Promise<Reply> => {
      const reply = await this.#ask(peer, wantsList)
      return reply.isWhole || reply.isComplete ? reply : Promise.reject()
    }
    const near = await Promise.any(this.#neighboursToAsk(wantsList ? ASKED_NEIGHBOURS : 1).map(ask)).catch(
      () => undefined
    )
    if (near?.isWhole) return near.isComplete
    this.#rotation++
    for (const contact of this.#wholeContacts().slice(0, MAX_REFERRALS)) this.#candidates.touch(...contact)
    let isComplete = near !== undefined
    const visited = new Set<string>()
    const visit = async (peer: string): Promise<Reply> => {
      visited.add(peer)
      const reply = await this.#ask(peer, true, this.#candidates.get(peer)).catch(() => undefined)
      if (reply?.isWhole) return reply
      isComplete &&= reply?.isComplete === true
      return Promise.reject()
    }
    while (visited.size < MAX_VISITS && !this.#isStopped) {
      const peers = [...this.#candidates.keys()].filter((peer) => !visited.has(peer))
      if (peers.length === 0) return isComplete
      const next = this.#isConnected && peers.includes(this.#peer!) ? [this.#peer!] : peers
      const far = await Promise.any(next.map(visit)).catch(() => undefined)
      if (far !== undefined) return far.isComplete
    }
    return false
  }

  #neighboursToAsk(count: number): string[] {
    const { membership, neighbours } = this.#c
    const all = neighbours()
    if (this.#peer !== undefined && all.includes(this.#peer)) return [this.#peer]
    const whole = all.filter((peer) => hasWholeView(membership.member(peer)))
    const peers = whole.length > 0 ? whole : all
    const first = this.#rotation % peers.length
    return [...peers.slice(first), ...peers.slice(0, first)].slice(0, count)
  }

  /** Asks one peer, and updates the anchor and the candidates from its reply. Dials it first if `addresses` are given. */
  async #ask(peer: string, wantsList: boolean, addresses?: readonly string[]): Promise<Reply> {
    const { host, neighbours } = this.#c
    try {
      if (addresses !== undefined) {
        host.learn(peer, addresses)
        await host.dial(peer, { detour: true })
      }
      const reply = await this.#inquire(peer, wantsList)
      const { isWhole } = reply
      if (!isWhole && this.#peer === peer) this.#peer = undefined
      if (!isWhole && wantsList && reply.isComplete) this.#candidates.delete(peer)
      for (const [other, known] of reply.referrals) if (other !== host.peer) this.#candidates.touch(other, known)
      if (isWhole && (!this.#isConnected || neighbours().includes(peer)))
        [this.#peer, this.#addresses] = reply.referrals[0]!
      return reply
    } catch (error) {
      this.#candidates.delete(peer)
      if (this.#peer === peer) this.#peer = undefined
      throw error
    }
  }

  #schedule(): void {
    const { clock } = this.#c
    this.#timer = clock.after(clock.align?.(TICK_MS) ?? TICK_MS, () => {
      this.#schedule()
      void this.#poll()
    })
  }

  async #poll(): Promise<void> {
    const { membership, clock } = this.#c
    const isLost = this.#peer !== undefined && !this.#isConnected
    if (!membership.isJoined || (clock.monotonic() < this.#dueAt && !isLost)) return
    if (isLost) this.#peer = undefined
    this.#dueAt = Number.POSITIVE_INFINITY
    await this.consult(false)
    if (this.#isConnected && !this.#isStopped) this.#c.reunite(this.#peer!)
    this.#dueAt = clock.monotonic() + (this.#peer === undefined ? this.#pause : POLL_MS)
    this.#pause = this.#peer === undefined ? Math.min(2 * this.#pause, POLL_MS) : TICK_MS
  }
}
