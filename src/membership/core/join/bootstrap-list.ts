/** Tracks which peer each bootstrap address leads to. */

import { MAX_FOUNDING_ADDRESSES } from '../../../../protocols/overlay/constants.ts'
import type { Founding } from '../../../../protocols/overlay/messages.ts'
import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { hashText } from '../../../base/core/hash.ts'
import { peerIn } from '../rejoin/peer-selection.ts'
import type { MembershipView } from '../view/view.ts'

const MAX_LEADS = 1_024

/**
 * An address is *reached* if it leads to this node or to a live member. A node may be unable to dial an address that its
 * peers know, such as its own public address or that of a peer behind a router, so their reports count too.
 */
export class BootstrapList {
  readonly #view: MembershipView
  /** Maps each target to the configured address that it was resolved from. */
  #targets: [target: string, source: string][] = []
  readonly #dialled = new BoundedMap<string, string>(MAX_LEADS)
  /** By the hash of the address. */
  readonly #reported = new BoundedMap<number, string>(MAX_LEADS)
  /** When each target refused its latest dial, in monotonic ms. The addresses of one peer are dialled together. */
  readonly #refusedAt = new BoundedMap<string, number>(MAX_LEADS)

  constructor(view: MembershipView) {
    this.#view = view
  }

  /** Every node keeps the same part of a long list. */
  read(targets: readonly string[], sources?: ReadonlyMap<string, string>): void {
    const kept = targets.toSorted().slice(0, MAX_FOUNDING_ADDRESSES)
    this.#targets = kept.map((target) => [target, sources?.get(target) ?? target])
  }

  leadsTo(target: string, peer: string): void {
    if (target.startsWith('/')) this.#dialled.touch(target, peer)
  }

  dialled(target: string, wasRefused: boolean): void {
    if (!target.startsWith('/')) return
    if (wasRefused) this.#refusedAt.touch(peerIn(target) ?? target, this.#view.now)
    else this.#refusedAt.delete(peerIn(target) ?? target)
  }

  forgetRefusals(): void {
    this.#refusedAt.clear()
  }

  reported(leads: Founding['leads']): void {
    for (const [hash, peer] of leads) this.#reported.touch(hash, peer)
  }

  /** What this node knows at first hand about the addresses that name no peer. */
  get leads(): Founding['leads'] {
    return this.#targets.flatMap(([target]) => {
      const peer = peerIn(target) === undefined ? this.#firstHand(target) : undefined
      return peer === undefined ? [] : [[hashText(target), peer] as const]
    })
  }

  /** The other nodes at the addresses. Undefined if the list is empty or an address has not been reached. */
  get peers(): string[] | undefined {
    if (this.#targets.length === 0) return undefined
    const peers = new Set<string>()
    for (const families of this.#sources) {
      const reached = families
        .map((family) => family.map((target) => this.#peerAt(target)))
        .find((family) => family.every((peer) => peer !== undefined))
      if (reached === undefined) return undefined
      for (const peer of reached) peers.add(peer)
    }
    peers.delete(this.#view.own.peer)
    return [...peers]
  }

  /** Whether the latest news of every other node in the list is its leave notice or a refused dial. */
  get haveStopped(): boolean {
    const departed = [...this.#view.known.values()].filter(({ state }) => state === 'left')
    // A peer that dialled first is recognised only by the addresses that it announced.
    const hasLeft = (target: string): boolean => {
      const known = peerIn(target) ?? this.#dialled.get(target)
      return departed.some(({ peer, record }) => peer === known || isOwnAddress(target, record.addresses))
    }
    const hasStopped = (target: string): boolean => hasLeft(target) || Number.isFinite(this.#vacantAt(target))
    return this.#sources.every((families) => families.some((family) => family.every(hasStopped)))
  }

  /** The monotonic time since which every address has refused a dial, or minus infinity. */
  get refusedSince(): number {
    if (this.#targets.length === 0) return Number.NEGATIVE_INFINITY
    const since = (family: string[]): number => Math.min(...family.map((target) => this.#vacantAt(target)))
    return Math.min(...this.#sources.map((families) => Math.max(...families.map(since))))
  }

  /** When the target was last seen to have no other node. */
  #vacantAt(target: string): number {
    const { own, now } = this.#view
    if (this.#peerAt(target) === own.peer) return now
    return this.#refusedAt.get(peerIn(target) ?? target) ?? Number.NEGATIVE_INFINITY
  }

  /** The targets of each configured address by address family. The hosts behind a dual-stack name may use only one. */
  get #sources(): string[][][] {
    return groupBy(this.#targets, ([, source]) => source).map((entries) =>
      groupBy(
        entries.map(([target]) => target),
        (target) => target.split('/')[1]
      )
    )
  }

  #peerAt(target: string): string | undefined {
    const { own, known } = this.#view
    const named = peerIn(target)
    const candidates = named === undefined ? [this.#firstHand(target), this.#reported.get(hashText(target))] : [named]
    return candidates.find((peer) => peer !== undefined && (peer === own.peer || known.get(peer)?.isLive))
  }

  #firstHand(target: string): string | undefined {
    const { own } = this.#view
    return isOwnAddress(target, own.record.addresses) ? own.peer : this.#dialled.get(target)
  }
}

/** `own` are the node's addresses, which end in its peer ID. */
export function isOwnAddress(target: string, own: readonly string[]): boolean {
  return own.some((address) => address === target || address.startsWith(`${target}/p2p/`))
}

function groupBy<T>(items: readonly T[], keyOf: (item: T) => unknown): T[][] {
  return [...Map.groupBy(items, keyOf).values()]
}
