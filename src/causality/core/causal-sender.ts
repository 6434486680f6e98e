/** The sending half of causal order: assigns sequence numbers and stamps messages with their dependencies. */

import {
  DeliveryPath,
  DestinationKind,
  deliveryPathOf,
  hasKnownRecipients,
  isDualPath,
  MAX_ENTRIES,
  MAX_RECIPIENTS,
  tagOf
} from '../../../protocols/causality/constants.ts'
import type {
  ChangeLog,
  Dependency,
  HeldDependency,
  Missing,
  OutgoingStamp
} from '../../../protocols/causality/messages.ts'
import { BroadcastLog } from './broadcast-log.ts'
import { CausalHistory } from './causal-history.ts'
import { addCovered, type Covered, Destination, type Entry, Mark } from './destination.ts'
import { fillFor, type Runs } from './fills.ts'

/** The state of our reliable stream to one peer's at-least-once subscriptions. */
export interface ReliableStreamState {
  /** The peer has not consumed all publications. */
  readonly retained: boolean
  /** The first sequence number that it has not received, or Infinity. */
  readonly unreceived: number
}

class Stamp implements OutgoingStamp {
  epoch = 0
  number = 0
  previous = 0
  dependencies: readonly HeldDependency[] = []
  log: ChangeLog | undefined
  own: HeldDependency | undefined
  again: readonly Dependency[] = []
}

/** A stamp takes effect only when `sent` or `published` is called, so a failed write uses no sequence number. */
export class CausalSender {
  readonly history = new CausalHistory()
  readonly self: string
  readonly epoch: number
  readonly #stamp = new Stamp()
  readonly #hosts = new Map<string, Destination>()
  readonly #topics = new Map<string, Destination>()
  /** Spares a burst of publications the cost of building the key in `#topics`. */
  #recentTopic: Destination | undefined
  /** The sequence number of our last message to any destination. */
  #last = 0
  /** The sequence number of our last publication over links. */
  #lastPublished = 0
  /** The sequence number in the last publication's stamp. It exceeds `#last` until `published` is called. */
  #publishing = 0
  /** The dependencies that those publications have replaced. A host that we omit may still get them from their producer. */
  readonly #covered: Covered[] = []
  /** The entry of our latest publication with known recipients. No earlier one is in the history under its topic. */
  #latest: Entry | undefined
  /** The sequence number with which `#latest` entered the history. */
  #latestSince = 0
  readonly #broadcastLog = new BroadcastLog()
  readonly #awaits: (publication: Dependency) => boolean
  readonly #broadcastingSince: () => number
  readonly #inherit: (dependency: Dependency, now: number) => void

  /**
   * `awaits` reports whether the other copy of a dual-path publication is still expected here. `broadcastingSince` is the
   * time of the oldest broadcast that is known to be travelling, which keeps it and later ones from expiring. `inherit`
   * adds another host's dependency to the history.
   */
  constructor(
    self: string,
    epoch: number,
    awaits: (publication: Dependency) => boolean = () => false,
    broadcastingSince: () => number = () => Number.POSITIVE_INFINITY,
    inherit: (dependency: Dependency, now: number) => void = () => {}
  ) {
    this.#inherit = inherit
    this.#broadcastingSince = broadcastingSince
    this.self = self
    this.epoch = epoch
    this.#awaits = awaits
    this.#stamp.epoch = epoch
  }

  get last(): number {
    return this.#last
  }

  /** Changes whenever a message is sent or the history gains a dependency. */
  get version(): number {
    this.history.mergeDeferred()
    return this.#last + this.history.log.count
  }

  /** True if the history is too large for one stamp. Sending must wait for confirmations. */
  get full(): boolean {
    const latest = this.#latest
    // The next stamp may replace that entry with several recipient lists.
    const lists =
      latest !== undefined && latest.historyIndex >= 0 ? listsFor(latest.linked) + listsFor(latest.reliable) : 0
    return this.history.entries.length + Math.max(0, lists - 1) > MAX_ENTRIES
  }

  destination(kind: DestinationKind, name: string): Destination {
    const recent = this.#recentTopic
    if (recent?.kind === kind && recent.name === name) return recent
    const known = kind === DestinationKind.host ? this.#hosts : this.#topics
    const key = kind === DestinationKind.host ? name : `${kind}${name}`
    let destination = known.get(key)
    if (destination === undefined) {
      destination = new Destination(kind, name, this.self, this.epoch)
      destination.first = this.#last
      known.set(key, destination)
    }
    if (kind !== DestinationKind.host) this.#recentTopic = destination
    return destination
  }

  host(peer: string): Destination | undefined {
    return this.#hosts.get(peer)
  }

  /** Stamps the next message to a host. Every call reuses the same object. */
  stamp({ last, own }: Destination): OutgoingStamp {
    const stamp = this.#stamp
    stamp.number = this.#last + 1
    stamp.previous = last
    stamp.own = own
    stamp.again = NOTHING
    this.#attachHistory(stamp)
    return stamp
  }

  /**
   * Stamps a message that takes no sequence number, so it neither waits nor is awaited. Returns undefined while a
   * causal predecessor may still be in flight to that host.
   */
  stampUnsequenced(target: Destination): OutgoingStamp | undefined {
    this.history.mergeDeferred()
    return target.own.historyIndex >= 0 || target.inherited > 0 ? undefined : this.stamp(target)
  }

  #attachHistory(stamp: Stamp): void {
    this.history.assignSlots()
    stamp.dependencies = this.history.entries
    stamp.log = this.history.log
  }

  /** Commits the last stamp and returns its sequence number. */
  sent(target: Destination, now: number): number {
    const number = ++this.#last
    if (target.inherited > 0) this.#replace(target, number, target, NO_DESTINATIONS)
    target.sent(number, this.#lastPublished)
    this.history.set(target.own, number, now)
    return number
  }

  /** Like `sent`, for a message that is retried until it settles. */
  sentUntilSettled(target: Destination, now: number): Mark {
    const { last, inherited } = target
    const topics = this.history.topics()
    const number = this.sent(target, now)
    const replaced = inherited > 0 ? target.replacedDependencies(number - 1, number) : NOTHING
    const mark = new Mark(target, number, last, inherited > 0 ? [...replaced, ...topics] : topics)
    target.unsettled.add(mark)
    return mark
  }

  /**
   * Stamps a retry to the same host with its original number and receiver dependencies. Newer dependencies for that
   * receiver may have been caused by this message, and must not block it. The stamp is encoded in full, because the
   * stream's delta state reflects later messages.
   */
  stampAgain({ target, number, previous, dependencies }: Mark): OutgoingStamp {
    const stamp = new Stamp()
    stamp.epoch = this.epoch
    stamp.number = number
    stamp.previous = previous
    const others = this.history.entries.filter(
      (entry) => entry.target !== target && entry.kind === DestinationKind.host
    )
    stamp.again = [...dependencies, ...others]
    return stamp
  }

  /**
   * Stamps the next publication. The stamp is self-contained, except that it omits the lingering entries for which the
   * topic's previous publication already waits.
   */
  stampMany(topic?: Destination): OutgoingStamp {
    if (topic === undefined || (hasKnownRecipients(topic.kind) && topic.own !== this.#latest)) this.#readdress()
    const stamp = this.#stamp
    stamp.number = this.#last + 1
    this.#publishing = stamp.number
    stamp.previous = 0
    stamp.own = undefined
    stamp.again = NOTHING
    this.#attachHistory(stamp)
    const { entries, lingering } = this.history
    if (topic !== undefined && lingering.size > 0) {
      // A channel keeps its own packets in order, but a copy on another path could overtake them.
      const firstNew = topic.own.changed + (isDualPath(topic.kind) ? 0 : 1)
      stamp.dependencies = entries.filter((entry) => entry.changed >= firstNew || !lingering.has(entry))
    }
    return stamp
  }

  /**
   * Commits the last stamp for a publication, which has one sequence number on all paths. `linked` and `reliable` are
   * the hosts with at-most-once and at-least-once subscriptions. A broadcast may also reach unknown hosts.
   */
  published(topic: Destination, linked: readonly Destination[], reliable: readonly Destination[], now: number): void {
    const number = ++this.#last
    const { own } = topic
    if (hasKnownRecipients(topic.kind)) {
      // A host that no longer gets the topic may still have an earlier publication in flight.
      if (own !== this.#latest || !isSame(own.linked, linked) || !isSame(own.reliable, reliable)) this.#readdress()
      if (own.historyIndex < 0) this.#latestSince = number
      this.#latest = own
    }
    if (topic.inherited > 0) this.#replace(topic, number, undefined, new Set([...linked, ...reliable]))
    own.linked = linked
    own.reliable = reliable
    const way = deliveryPathOf(topic.kind)
    if (way === DeliveryPath.link) {
      for (const receiver of linked) receiver.sent(number, this.#lastPublished)
      this.#lastPublished = number
    } else if (way === DeliveryPath.broadcast) this.#broadcastLog.note(number, now)
    this.history.set(own, number, now)
  }

  /**
   * Replaces the topic entry of our latest publication with lists of its recipients. Publications to the same hosts then
   * share one entry, whatever their topics.
   */
  #readdress(): void {
    const latest = this.#latest
    if (latest === undefined || latest.historyIndex < 0) return
    this.history.drop(latest, true)
    this.#list(DestinationKind.linkRecipients, 'linked', latest)
    this.#list(DestinationKind.reliableRecipients, 'reliable', latest)
    // A subscriber that we omitted is in no list, so it gets no fill with the dependencies that the entry had replaced.
    for (let i = this.#covered.length - 1; i >= 0 && this.history.entries.length < MAX_ENTRIES; i--) {
      const { carrier, dependency } = this.#covered[i]!
      if (carrier < this.#latestSince) break
      this.#inherit({ ...dependency }, latest.updatedAt)
    }
  }

  #list(kind: DestinationKind, path: 'linked' | 'reliable', publication: Entry): void {
    for (let i = 0; i < publication[path].length; i += MAX_RECIPIENTS) {
      const hosts = publication[path].slice(i, i + MAX_RECIPIENTS)
      const { own } = this.destination(kind, hosts.map(({ name }) => tagOf(name)).join(''))
      // Other hosts may have the same tags, and have yet to confirm.
      own[path] = own.historyIndex < 0 || isSame(own[path], hosts) ? hosts : [...new Set([...own[path], ...hosts])]
      this.history.set(own, publication.number, publication.updatedAt)
    }
  }

  /**
   * Drops the inherited entries for a destination, because our message implies them at each host it reaches. It does
   * not reach this host, so entries that are still expected here stay.
   */
  #replace(target: Destination, number: number, only: Destination | undefined, all: Iterable<Destination>): void {
    const { history } = this
    for (let i = history.entries.length - 1; i >= 0; i--) {
      const entry = history.entries[i]!
      if (entry.target !== target || entry === target.own) continue
      if (isDualPath(entry.kind) && this.#awaits(entry)) continue
      if (only !== undefined) only.cover(number, entry)
      else {
        for (const receiver of all) receiver.cover(number, entry)
        if (deliveryPathOf(target.kind) === DeliveryPath.link) addCovered(this.#covered, number, entry)
      }
      history.drop(entry, false)
    }
  }

  /** Ends the retries of a message. `confirmed` means that it was delivered. */
  settle(mark: Mark, confirmed: boolean): void {
    mark.target.unsettled.delete(mark)
    if (confirmed) this.confirm(mark.target, mark.number)
  }

  /** Records that the host has delivered all our messages up to `number`. */
  confirm(target: Destination, number: number): void {
    if (number <= target.confirmed) return
    target.confirmed = number
    target.omissions.prune(number)
    const { own } = target
    if (own.historyIndex >= 0 && own.number <= number) this.history.drop(own, true)
  }

  /** Records that a link to the host closed, so messages in flight may be lost. */
  severed(peer: string): void {
    const target = this.#hosts.get(peer)
    if (target === undefined) return
    // A publication that completes its batch can be dropped before it is committed.
    target.severed = this.#publishing > this.#last ? this.#publishing : target.last
    target.filled = []
  }

  /**
   * Extends a request that closely follows a fill to every number that can be answered now. The peer is in a series of
   * gaps, and would fall behind if each took a round trip. On links, `Omissions` serves this purpose.
   */
  widen(target: Destination, missing: Missing, { unreceived }: ReliableStreamState, now: number): Missing {
    const { way, passed, number } = missing
    const filled = target.filled[way]
    if (way === DeliveryPath.link || filled === undefined) return missing
    if (passed < filled.number || now - filled.at > GAP_SERIES_MS) return missing
    const settled = way === DeliveryPath.reliable ? Math.min(unreceived - 1, this.#last) : this.expired(now)
    return { ...missing, number: Math.max(number, settled) }
  }

  /** Reports which of our messages to `peer` in (`passed`, `number`] are lost and whether any is still coming. */
  fill(
    peer: string,
    { way, passed, number }: Missing,
    { retained, unreceived }: ReliableStreamState,
    now: number
  ): Runs {
    if (way === DeliveryPath.link) return this.#fillLink(this.destination(DestinationKind.host, peer), passed, number)
    const isBroadcast = way === DeliveryPath.broadcast && number > this.expired(now)
    // A received but unconsumed publication is not missing: it may be held there, waiting for this answer.
    const awaited = isBroadcast || (way === DeliveryPath.reliable && unreceived <= number)
    return {
      runs: awaited || number > this.#last ? [] : [passed, number],
      coming: isBroadcast || (way === DeliveryPath.reliable && retained)
    }
  }

  #fillLink(target: Destination, passed: number, number: number): Runs {
    if (this.#lastPublished > target.last) target.omissions.add(target.last, this.#lastPublished)
    const runs = target.omissions.startingWith(passed, number)
    if (runs === undefined) return fillFor(target, passed, number, this.#last)
    return { runs, coming: false, covered: this.#covered }
  }

  /** The sequence number up to which no broadcast is still in flight. */
  expired(now: number): number {
    return this.#broadcastLog.expired(Math.min(now, this.#broadcastingSince()))
  }

  /** Drops all state for a departed host. */
  gone(peer: string): void {
    const target = this.#hosts.get(peer)
    if (target === undefined) return
    this.#hosts.delete(peer)
    target.ended = true
    for (const entry of [...this.history.entries])
      if (entry.target === target) this.history.drop(entry, entry === target.own)
    for (const topic of this.#topics.values()) {
      const { own } = topic
      if (own.linked.includes(target)) own.linked = own.linked.filter((receiver) => receiver !== target)
      if (own.reliable.includes(target)) own.reliable = own.reliable.filter((receiver) => receiver !== target)
    }
  }

  /** Forgets topics without history entries, once there are many. */
  prune(): void {
    if (this.#topics.size < MANY_TOPICS) return
    this.#recentTopic = undefined
    for (const [key, { own, inherited }] of this.#topics) {
      if (own.historyIndex < 0 && inherited === 0) this.#topics.delete(key)
    }
  }
}

function listsFor(hosts: readonly Destination[]): number {
  return Math.ceil(hosts.length / MAX_RECIPIENTS)
}

function isSame(a: readonly Destination[], b: readonly Destination[]): boolean {
  return a.length === b.length && a.every((host, i) => host === b[i])
}

const MANY_TOPICS = 1_024
/** Shorter than the silence of a receiver whose broadcasts are arriving, so a slow one is not sent them twice. */
const GAP_SERIES_MS = 2_000

const NOTHING: readonly Dependency[] = []
const NO_DESTINATIONS: readonly Destination[] = []
