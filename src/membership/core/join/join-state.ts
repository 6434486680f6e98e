/** Decides whether the view shows the mesh. Until it does, the absence of an agent or a subscription proves nothing. */

import { FOUNDING_ENTRY, MAX_FOUNDING_ADDRESSES } from '../../../../protocols/overlay/constants.ts'
import {
  type Delta,
  type DeltaItem,
  FOUNDING_VALUE,
  type Founding,
  type Standing
} from '../../../../protocols/overlay/messages.ts'
import { BoundedSet, MAX_TRACKED_PEERS } from '../../../base/core/collections/bounded-map.ts'
import { announce } from '../announce.ts'
import { askFor } from '../dissemination.ts'
import type { JoinPlan } from '../effects.ts'
import { wouldDuplicate } from '../transfers.ts'
import type { Contact } from '../view/contact.ts'
import type { MemberEntry } from '../view/member-entry.ts'
import type { MembershipView } from '../view/view.ts'
import { BootstrapList } from './bootstrap-list.ts'
import { WakeUp } from './wake-up.ts'

/** How long a node waits for peers that may dial it. It is below the default timeout of the calls that wait for the join. */
export const GRACE_MS = 4_000
/** How long a leave notice or a refusal counts as proof that a bootstrap peer is not running. It spans two redials. */
const VACANCY_MS = 5_000
const MAX_FORMER_PEERS = MAX_TRACKED_PEERS

/**
 * A node joins in one of three ways:
 *
 * 1. It receives the whole view of a peer that has joined, or of a former peer.
 * 2. It is a seed: it has no bootstrap address but its own.
 * 3. It founds the mesh. That takes a group of nodes that list only each other, have reached each other and have not
 *    joined. The one with the lowest peer ID joins, and the others follow by the first rule.
 *
 * A node other than a seed is unjoined again once it has lost its last peer, because the mesh may live on without it. The
 * exception is a node that *remains*: its last peer has left, and all its bootstrap addresses keep refusing connections.
 */
export class JoinState {
  isJoined = false
  /** True if this node has ever founded the mesh. */
  isFounder = false
  readonly #bootstrap: BootstrapList
  readonly #view: MembershipView
  readonly #wakeUp: WakeUp
  readonly #former = new BoundedSet<string>(MAX_FORMER_PEERS)
  #plan: JoinPlan = { hasBootstrap: false, hasDiscovery: false, remembered: [] }
  /** Until this monotonic time, the node expects a peer that has joined to connect. */
  #graceUntil = Number.NEGATIVE_INFINITY
  #hadPeers = false
  /** Set while the node is alone because its last peer has left. It is joined until this monotonic time. */
  #remainsUntil: number | undefined
  /** The JSON of the announced founding entry. */
  #announced: string | undefined

  constructor(view: MembershipView) {
    this.#view = view
    this.#bootstrap = new BootstrapList(view)
    this.#wakeUp = new WakeUp(view)
  }

  /** Call it before the local record is signed. */
  plan(plan: JoinPlan): void {
    this.#plan = plan
    for (const { peer } of plan.remembered) this.#former.add(peer)
    const expectsPeers = plan.hasDiscovery || plan.remembered.some(({ hasLeft }) => hasLeft !== true)
    if (expectsPeers || plan.mayHaveForgotten) this.#graceUntil = this.#view.now + GRACE_MS
  }

  read(targets: readonly string[], sources?: ReadonlyMap<string, string>): void {
    this.#bootstrap.read(targets, sources)
    this.review()
  }

  leadsTo(target: string, peer: string): void {
    this.#bootstrap.leadsTo(target, peer)
    this.review()
  }

  dialled(target: string, wasRefused: boolean): void {
    this.#bootstrap.dialled(target, wasRefused)
    if (this.#remainsUntil === undefined || !wasRefused || this.#view.leaving) return
    const until = Math.max(this.#remainsUntil, this.#bootstrap.refusedSince + VACANCY_MS)
    if (!this.isJoined && this.#view.now < until) this.#join()
    this.#remainsUntil = until
  }

  /** The view is outdated. Monotonic time may have stood still during a sleep, so earlier refusals prove nothing either. */
  woke(): void {
    const { live, leaving } = this.#view
    if (this.#wakeUp.isOutdated || (this.isJoined && live > 0 && !leaving)) this.#wakeUp.begin(GRACE_MS)
    // No peer could reach this node during the sleep, so its wait for them starts again.
    if (!this.isJoined && Number.isFinite(this.#graceUntil)) this.#graceUntil = this.#view.now + GRACE_MS
    this.#bootstrap.forgetRefusals()
    if (this.#remainsUntil !== undefined) this.#remainsUntil = Number.NEGATIVE_INFINITY
  }

  /** Whether `woke` would end `isCurrent`. A seed without peers has no peer to ask. */
  get isSensitiveToStalls(): boolean {
    const { live, leaving } = this.#view
    return this.isJoined && !leaving && (live > 0 || this.#remainsUntil !== undefined)
  }

  /** Whether calls may rely on the view. Peers are told `isJoined`, so that nodes that stall together can answer each other. */
  get isCurrent(): boolean {
    return this.isJoined && !this.#wakeUp.isOutdated
  }

  get isWaking(): boolean {
    return this.#wakeUp.isInGrace
  }

  /** Whether the node stays joined only as long as it keeps dialling its bootstrap addresses. */
  get needsRefusals(): boolean {
    return this.isJoined && this.#remainsUntil !== undefined
  }

  /** Call it after the delta has been applied. */
  onDelta(contact: Contact, { items, last, standing }: Delta): void {
    // The entries of a connected member are taken only from that member, and may still be on their way.
    contact.hasGap ||= !this.isCurrent && items.some((item) => this.#lacks(item))
    const isWhole = standing !== undefined && !contact.hasGap && contact.freshness !== 'stale'
    if (last) contact.hasGap = false
    if (isWhole) this.#onView(contact, standing)
  }

  #lacks({ peer, incarnation, to }: DeltaItem): boolean {
    const member = this.#view.known.get(peer)
    return member?.isLive === true && member.incarnation === incarnation && member.version < to
  }

  #onView(contact: Contact, standing: Standing): void {
    contact.isJoining = standing === 'joining'
    if (standing === 'joined') this.#wakeUp.onView()
    if (this.isJoined) this.#prompt(contact)
    else if (standing === 'joined') this.#join()
    else this.review()
    if (this.isJoined) this.#former.add(contact.peer)
  }

  /** Call it after every input. */
  checkPeers(): void {
    const view = this.#view
    const hasLostLast = this.#hadPeers && view.live === 0
    this.#hadPeers = view.live > 0
    if (this.#hadPeers) this.#remainsUntil = undefined
    if (this.#wakeUp.isOutdated) this.#wakeUp.review(() => view.live > 0 && !this.#isSeed)
    if (!this.isJoined || view.leaving) return
    if (hasLostLast) this.#onAlone()
    if (this.#remainsUntil !== undefined && view.now >= this.#remainsUntil) this.isJoined = false
  }

  #onAlone(): void {
    const view = this.#view
    let last: MemberEntry | undefined
    for (const member of view.known.values()) {
      this.#former.add(member.peer)
      if (last === undefined || member.downAt > last.downAt) last = member
    }
    if (this.#isSeed) return
    if (last?.state !== 'left') this.isJoined = false
    else this.#remainsUntil = view.now + (this.#bootstrap.haveStopped ? VACANCY_MS : 0)
  }

  tick(): void {
    this.review()
    const view = this.#view
    if (this.isJoined && !this.#wakeUp.needsView) return
    // A peer that is joining sends a prompt once it has joined, so it is asked only in case that was lost.
    const isDue = (contact: Contact): boolean =>
      contact.received &&
      contact.freshness !== 'stale' &&
      view.steady - contact.askedAt >= view.options.exchangeInterval * (contact.isJoining ? 2 : 0.25) &&
      !wouldDuplicate(view, contact)
    for (const contact of view.pick(1, isDue)) askFor(view, contact, false)
  }

  /** Applies the rules that need no peer that has joined. */
  review(): void {
    const view = this.#view
    if (this.isJoined || !view.ready || view.leaving) return
    const founders = new Map<string, Founding>()
    for (const { peer, entries } of view.known.values()) {
      const founding = FOUNDING_VALUE.decode(entries.get(FOUNDING_ENTRY)?.value)
      if (founding === undefined) continue
      founders.set(peer, founding)
      this.#bootstrap.reported(founding.leads)
    }
    const joining = [...view.contacts.values()].filter(({ isJoining }) => isJoining).map(({ peer }) => peer)
    const mayFound = view.now >= this.#graceUntil
    const awaits = mayFound ? this.#awaited(joining) : undefined
    if ((mayFound && this.#isSeed) || this.#mayRejoin(joining) || isFounder(view.own.peer, awaits, founders)) {
      this.isFounder = true
      this.#join()
    } else this.#announce(joining.length === 0 ? undefined : { awaits, leads: this.#bootstrap.leads })
  }

  /** Two nodes may restart while a third runs on, so they first give the remembered peers that had not left time to connect. */
  #mayRejoin(joining: readonly string[]): boolean {
    if (!joining.some((peer) => this.#former.has(peer))) return false
    const isAccountedFor = ({ peer, hasLeft }: JoinPlan['remembered'][number]): boolean =>
      hasLeft || joining.includes(peer)
    return this.#view.now >= this.#graceUntil || this.#plan.remembered.every(isAccountedFor)
  }

  get #isSeed(): boolean {
    const { hasBootstrap, hasDiscovery } = this.#plan
    return hasBootstrap ? this.#bootstrap.peers?.length === 0 : !hasDiscovery
  }

  /** A node that has only discovery depends on the peers that it has found. */
  #awaited(joining: readonly string[]): readonly string[] | undefined {
    if (this.#plan.hasBootstrap) return this.#bootstrap.peers
    return joining.length > 0 ? joining.toSorted().slice(0, MAX_FOUNDING_ADDRESSES) : undefined
  }

  #join(): void {
    const view = this.#view
    this.isJoined = true
    this.#remainsUntil = undefined
    this.#announce(undefined)
    for (const contact of view.contacts.values()) this.#prompt(contact)
    view.sink.push({ kind: 'joined' })
  }

  /** Makes a waiting peer ask again, so that it gets the news together with the view. */
  #prompt(contact: Contact): void {
    if (!contact.isJoining || !contact.wasToldJoining) return
    contact.wasToldJoining = false
    askFor(this.#view, contact, true)
  }

  #announce(founding: Founding | undefined): void {
    const value = FOUNDING_VALUE.encode(founding)
    const json = JSON.stringify(value)
    if (json === this.#announced) return
    this.#announced = json
    announce(this.#view, FOUNDING_ENTRY, value)
  }
}

/**
 * Follows the bootstrap lists from this node. It founds the mesh if every node on the way has reached all its addresses
 * without joining, the way leads back to this node, and no node on it has a lower peer ID.
 */
function isFounder(
  self: string,
  awaits: readonly string[] | undefined,
  founders: ReadonlyMap<string, Founding>
): boolean {
  const group = new Set(awaits)
  for (const peer of group) {
    if (peer === self) continue
    const next = founders.get(peer)?.awaits
    if (next === undefined || peer < self) return false
    for (const other of next) group.add(other)
  }
  return group.has(self)
}
