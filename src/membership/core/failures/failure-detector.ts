/** SWIM failure detector (Das, Gupta and Motivala, 2002): direct pings and indirect probes. */

import { askFor } from '../dissemination.ts'
import { isSampleDue, recordSample } from '../distances.ts'
import { indirectProbeSucceeded, pingInterval, STAGE, silence, watch } from '../liveness.ts'
import { isInGrace, recordDelay } from '../slowness.ts'
import { accuse, expireSuspicion } from '../status.ts'
import type { Contact } from '../view/contact.ts'
import type { MemberEntry } from '../view/member-entry.ts'
import type { MembershipView } from '../view/view.ts'
import { distrustHeartbeat } from './heartbeats.ts'
import { Isolation } from './isolation.ts'
import { Stalls } from './stalls.ts'

/**
 * Failure timeouts before a never-connected member is probed. While a mesh forms on a busy machine, the helpers may not
 * be connected to it either, so a failed probe proves nothing.
 */
const NEW_MEMBER_GRACE_TIMEOUTS = 6
/** Maximum concurrent probes on behalf of other members. */
const MAX_PROBES = 256

/** A probe on behalf of another member. */
interface Probe {
  from: string
  seq: number
  /** Steady ms. */
  until: number
}

/**
 * Pings each contact whose heartbeat is late, or that is in use and has been silent for an interval. It watches members whose
 * connection was lost (see `watch`). In a full mesh it also probes one unconnected member indirectly per interval.
 */
export class FailureDetector {
  readonly #view: MembershipView
  readonly #isolation: Isolation
  readonly #stalls: Stalls
  readonly #probes = new Map<string, Probe[]>()
  #probeCount = 0
  #seq = 0
  #roundAt = 0
  /** After a long stall, no member is accused before this steady time. */
  #rejoinBy = Number.NEGATIVE_INFINITY
  /** After a return to the full mesh, no random member is watched before this steady time. */
  #completeBy = Number.NEGATIVE_INFINITY

  constructor(view: MembershipView) {
    this.#view = view
    this.#isolation = new Isolation(view)
    this.#stalls = new Stalls(view)
  }

  /** `lag` is how late the tick was, in ms. */
  tick(lag: number): void {
    const view = this.#view
    // The neighbours have given this node up and closed their connections, which says nothing about their own health.
    if (view.sparse && lag > view.options.failureTimeout) this.#rejoinBy = view.steady + view.options.failureTimeout
    for (const contact of view.contacts.values()) {
      contact.isInUse = view.now - view.traffic.usedAt(contact.peer) < view.options.failureTimeout
      // One failure makes others likely, and they may include the contacts whose heartbeats are due next.
      if (contact.isInUse || view.doubted.size > 0) distrustHeartbeat(view, contact)
    }
    this.#stalls.tick()
    for (const contact of view.contacts.values()) this.#checkContact(contact)
    this.#isolation.tick()
    for (const member of view.doubted) this.#checkMember(member)
    if (view.steady - this.#roundAt < pingInterval(view)) return
    this.#roundAt = view.steady
    this.#watchOthers()
    this.#expire()
  }

  /** Helpers cannot answer for a member until they have connected to it. */
  awaitFullMesh(): void {
    this.#completeBy = this.#view.steady + NEW_MEMBER_GRACE_TIMEOUTS * this.#view.options.failureTimeout
  }

  /** Records traffic from the peer and answers the probes that wait for it. */
  heard(contact: Contact): void {
    contact.heardAt = this.#view.steady
    contact.lastFrameAt = this.#view.now
    contact.unresponsive = contact.hungUp = false
    recordDelay(this.#view, contact.heartbeatDue, contact)
    this.#isolation.heard()
    const probes = this.#probes.get(contact.peer)
    if (probes === undefined) return
    this.#probes.delete(contact.peer)
    this.#probeCount -= probes.length
    for (const { from, seq } of probes) this.#respond(from, seq, contact.peer)
  }

  /** Measures the round trip right after the view exchange, because routing and flow control depend on it. */
  met(contact: Contact): void {
    if (contact.pingedAt === Number.NEGATIVE_INFINITY) this.#ping(contact)
  }

  pong(contact: Contact, seq: number): void {
    const { ping, firstPing } = contact
    // Sequence numbers wrap around. On a slow link, the answer may be to any ping since the first.
    if (contact.freshness === 'stale' && firstPing !== undefined && ((seq - firstPing) | 0) >= 0) {
      contact.freshness = 'asked'
      askFor(this.#view, contact, true)
    }
    if (ping?.seq !== seq || this.#view.now - ping.at >= pingInterval(this.#view)) this.#stalls.answeredLate(contact)
    if (ping === undefined || ping.seq !== seq) return
    contact.ping = undefined
    recordSample(this.#view, contact, ping.at)
  }

  request(from: string, seq: number, target: string): void {
    const view = this.#view
    for (const each of view.contacts.values()) distrustHeartbeat(view, each)
    const contact = view.contacts.get(target)
    if (contact === undefined) return
    if (view.steady - contact.heardAt < pingInterval(view) / 2) {
      this.#respond(from, seq, target)
      return
    }
    if (this.#probeCount >= MAX_PROBES) return
    const probe: Probe = { from, seq, until: view.steady + view.options.failureTimeout }
    const probes = this.#probes.get(target)
    if (probes === undefined) this.#probes.set(target, [probe])
    else probes.push(probe)
    this.#probeCount++
    this.#ping(contact)
  }

  response(seq: number, target: string, isBusy: boolean): void {
    if (isBusy) this.#stalls.reportedBusy(target)
    const member = this.#view.known.get(target)
    if (member !== undefined) indirectProbeSucceeded(this.#view, member, seq)
  }

  #checkMember(member: MemberEntry): void {
    const view = this.#view
    const quiet = silence(view, member) / view.options.failureTimeout
    if (quiet >= STAGE.probe && view.steady - member.probedAt >= pingInterval(view)) {
      member.probedAt = view.steady
      this.#probeIndirectly(member)
    }
    if (quiet >= STAGE.suspect && view.steady >= this.#rejoinBy) accuse(view, member)
    expireSuspicion(view, member)
    if (!member.watched && member.suspicion === undefined) view.doubted.delete(member)
  }

  #checkContact(contact: Contact): void {
    const view = this.#view
    const idle = view.steady - contact.silentSince
    const silent = idle >= STAGE.probe * view.options.failureTimeout ? view.known.get(contact.peer) : undefined
    if (silent?.isLive) view.doubted.add(silent)
    // Mere bytes do not replace a ping: their sender's own pings wait behind them, so it has to hear ours.
    const withoutFrames = view.steady - Math.max(contact.heardAt, contact.excusedUntil)
    const isQuiet = withoutFrames >= pingInterval(view) && view.steady >= contact.pingAt
    const isOverdue = view.steady - contact.pingedAt >= pingInterval(view)
    const isProofDue = contact.freshness === 'stale' && (isOverdue || contact.firstPing === undefined)
    const wantsSample = (isOverdue || contact.ping === undefined) && isSampleDue(view, contact)
    if ((isQuiet && isOverdue) || isProofDue || wantsSample) this.#ping(contact)
    contact.unresponsive = idle >= view.options.failureTimeout
    if (contact.unresponsive && !contact.hungUp && !isInGrace(view, contact) && !this.#stalls.mayRecover(contact)) {
      contact.hungUp = true
      view.sink.push({ kind: 'hang-up', peer: contact.peer })
    }
  }

  #ping(contact: Contact): void {
    this.#seq = (this.#seq + 1) % 2 ** 32
    contact.pingedAt = this.#view.steady
    contact.firstPing ??= this.#seq
    contact.ping = { seq: this.#seq, at: this.#view.now }
    this.#view.sink.push({ kind: 'send', to: [contact.peer], message: { kind: 'ping', seq: this.#seq } })
  }

  #probeIndirectly(member: MemberEntry): void {
    const target = member.peer
    const helpers = this.#view.pick(this.#view.options.indirectProbes, (contact) => contact.peer !== target)
    if (helpers.length === 0) return
    this.#seq = (this.#seq + 1) % 2 ** 32
    member.probe = this.#seq
    const to = helpers.map((contact) => contact.peer)
    this.#view.sink.push({ kind: 'send', to, message: { kind: 'pingRequest', seq: this.#seq, target } })
  }

  #respond(to: string, seq: number, target: string): void {
    const kind = this.#stalls.isBusy(target) ? 'busyResponse' : 'pingResponse'
    this.#view.sink.push({ kind: 'send', to: [to], message: { kind, seq, target } })
  }

  /**
   * Starts watching one random unconnected member. In a partial mesh this is left to the member's neighbours, because
   * our helpers would rarely be connected to it.
   */
  #watchOthers(): void {
    const view = this.#view
    if (this.#isolation.active || view.loose || view.steady < this.#completeBy) return
    const settled = view.now - NEW_MEMBER_GRACE_TIMEOUTS * view.options.failureTimeout
    const unwatched = [...view.known.values()].filter(
      (m) => m.isLive && !m.watched && (m.settled || m.since < settled) && !view.contacts.has(m.peer)
    )
    const chosen = unwatched[Math.floor(view.random() * unwatched.length)]
    if (chosen !== undefined) watch(view, chosen)
  }

  #expire(): void {
    for (const [target, probes] of this.#probes) {
      const left = probes.filter((probe) => probe.until > this.#view.steady)
      this.#probeCount -= probes.length - left.length
      if (left.length === 0) this.#probes.delete(target)
      else this.#probes.set(target, left)
    }
  }
}
