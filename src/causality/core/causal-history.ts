/**
 * The causal history of a host: the messages that precede its next message and are not known to be delivered.
 *
 * `CausalSender` attaches the history to each outgoing message as its *stamp*. The receiver holds that message back
 * until it has delivered the listed messages that were addressed to it. It adds the dependencies for other destinations
 * to its own history, which makes the order transitive. `ConfirmationTracker` removes the entries of delivered
 * messages.
 */

import {
  DeliveryPath,
  DestinationKind,
  deliveryPathOf,
  hasKnownRecipients,
  isRecipientList,
  LOG_SIZE,
  MAX_ENTRIES,
  tagsIn
} from '../../../protocols/causality/constants.ts'
import type { ChangeLog, Dependency, Keeper } from '../../../protocols/causality/messages.ts'
import { BoundedMap, MAX_TRACKED_PEERS } from '../../base/core/collections/bounded-map.ts'
import { type Destination, Entry } from './destination.ts'

/** How long a broadcast lingers, in ms. This is the default validity of a relayed packet. */
const LINGER_MS = 60_000
/** Each lingering entry adds about 80 bytes to the next message for every destination. */
const MAX_LINGERING = 8
const MAX_EXPIRED = MAX_TRACKED_PEERS

/**
 * Ring buffer of the latest `LOG_SIZE` changes to the history. Stamps are delta-encoded per stream, so a stream's
 * `BlockEncoder` can read the changes since its previous message instead of scanning every entry.
 *
 * The ring also detects periodic changes, which sending to several hosts in rotation produces. An encoder can then tell
 * in constant time that a stamp repeats the previous one with higher numbers. `ChangeLog` defines the fields.
 */
class ChangeRing implements ChangeLog {
  count = 0
  readonly ring: Entry[] = []
  steady = 0
  period = 0
  growth = 0

  /** Records that the entry's sequence number has increased by `growth`. */
  add(entry: Entry, growth: number): void {
    const period = this.count - entry.changed
    // A re-added entry breaks the steady pattern, because streams may have missed its previous change.
    if (period !== this.period || growth !== this.growth || entry.changed < 0) {
      this.steady = 0
      this.period = period
      this.growth = growth
    } else this.steady++
    entry.changed = this.count++
    this.ring[entry.changed & (LOG_SIZE - 1)] = entry
  }
}

/**
 * Unordered set of dependencies, with one entry per destination, producer and epoch. A destination delivers a
 * producer's messages in order, so an entry needs only the latest sequence number.
 *
 * An *own* entry stands for messages that this host has sent. An *inherited* entry comes from a message that this host
 * has received. Sending to a destination replaces its inherited entries with the own entry, because the new message
 * waits there for the inherited ones (Schiper, Eggli and Sandoz, 1989).
 *
 * Only a producer's latest publication is named by its topic, unless it is a broadcast. The producer names its earlier
 * ones by their recipients (`CausalSender`), so the size of the history depends on hosts and not on topics.
 *
 * A broadcast is retired without proof of delivery, and a slow link may still carry it. Its entry therefore *lingers*:
 * it stays in the history, but needs no confirmation and gives way to other entries.
 *
 * Invariants:
 * - No entry lingers in a history that is more than half full, so lingering never blocks sending.
 * - An entry's `historyIndex` is its index in `entries`, or -1 while it is not in the history.
 * - An entry's `slot`, its index in every stream's compression table, is unique and does not change until the entry is
 *   dropped. It is -1 until a stamp first includes the entry.
 * - `Destination.inherited` is the number of inherited entries for that destination.
 *
 * The callers bound the size of the history. Times are monotonic ms.
 */
export class CausalHistory {
  readonly entries: Entry[] = []
  readonly lingering = new Set<Entry>()
  /** The numbers that have lingered for the full time, by `keyOf`. Hosts would otherwise pass them around forever. */
  readonly #expired = new BoundedMap<string, number>(MAX_EXPIRED)
  /** Inherited entries by `keyOf`, so that a dependency that arrives on several streams has one entry. */
  readonly #inherited = new Map<string, Entry>()
  /** The slots of dropped entries. They are reused first, because a stream's table has only `MAX_SLOTS`. */
  readonly #freeSlots: number[] = []
  #nextSlot = 0
  /** These counts let `assignSlots` and `topics` skip their scans, which would otherwise run for each message. */
  #slotlessCount = 0
  #topicCount = 0
  /** Recent changes. Each stream encodes only the changes since its last message. */
  readonly log = new ChangeRing()

  /**
   * Set while received dependencies have yet to be merged. Repeated stamps are merged lazily, because a host that only
   * receives rarely reads its history.
   */
  deferred: Keeper | undefined

  /** Merges deferred dependencies. Call it before reading the entries. */
  mergeDeferred(): void {
    const { deferred } = this
    this.deferred = undefined
    deferred?.settle()
  }

  /** Copies the entries for publications. A retry needs the numbers of its first attempt, and entries change in place. */
  topics(): readonly Dependency[] {
    return this.#topicCount === 0 ? NO_DEPENDENCIES : this.entries.filter(isTopic).map(copyOf)
  }

  /** Sets the entry's sequence number, and adds the entry to the history if it is absent. */
  set(entry: Entry, number: number, now: number): void {
    // This destination recently blocked all sending by not confirming its messages, and could do so again.
    if (entry.target.excludedUntil > now && entry === entry.target.own) return
    this.#setNumber(entry, number, now)
    if (entry.historyIndex < 0) {
      this.#slotlessCount++
      if (isTopic(entry)) this.#topicCount++
      entry.historyIndex = this.entries.push(entry) - 1
      entry.addedAt = now
      if (hasKnownRecipients(entry.kind)) this.#dropEarlierTopic(entry)
      else if (isRecipientList(entry.kind)) this.#dropImpliedLists(entry)
      if (this.lingering.size > 0 && this.#isCrowded) this.#dropOldestLingering()
    }
  }

  /** Keeps the later of a producer's two topics. Its stamp has listed the recipients of the earlier one. */
  #dropEarlierTopic(added: Entry): void {
    const other = this.entries.find(
      (entry) => entry !== added && hasKnownRecipients(entry.kind) && isSameProducer(entry, added)
    )
    if (other === undefined) return
    const earlier = other.number < added.number ? other : added
    this.drop(earlier, earlier === earlier.target.own)
  }

  /** Drops each of a producer's lists whose hosts all wait for a later number on the same path. */
  #dropImpliedLists(added: Entry): void {
    const isOwn = added === added.target.own
    const lists = this.entries.filter((entry) => entry.kind === added.kind && isSameProducer(entry, added))
    const waiting = new Set<Destination | string>()
    for (const list of lists.sort((a, b) => b.number - a.number)) {
      const before = waiting.size
      // Hosts may share a tag, and the producer needs a confirmation from each of them.
      for (const host of isOwn ? [...list.linked, ...list.reliable] : tagsIn(list.destination)) waiting.add(host)
      if (waiting.size === before) this.drop(list, isOwn)
    }
  }

  get #isCrowded(): boolean {
    return this.entries.length > MAX_ENTRIES / 2
  }

  /** Drops an entry that needs no further confirmation, or lets it linger if it is a broadcast. */
  retire(entry: Entry): void {
    if (deliveryPathOf(entry.kind) === DeliveryPath.broadcast && !this.#isCrowded) this.lingering.add(entry)
    else this.drop(entry, entry === entry.target.own)
  }

  /** Applies the limits on the age and number of lingering entries. */
  trimLingering(now: number): void {
    for (const entry of this.lingering) {
      if (now - entry.updatedAt < LINGER_MS) continue
      this.#expired.touch(keyOf(entry.kind, entry.destination, entry.producer, entry.epoch), entry.number)
      this.drop(entry, entry === entry.target.own)
    }
    while (this.lingering.size > MAX_LINGERING) this.#dropOldestLingering()
  }

  #dropOldestLingering(): void {
    const oldest = [...this.lingering].reduce((a, b) => (a.changed < b.changed ? a : b))
    this.drop(oldest, oldest === oldest.target.own)
  }

  #setNumber(entry: Entry, number: number, now: number): void {
    this.log.add(entry, number - entry.number)
    entry.number = number
    entry.updatedAt = now
    if (this.lingering.size > 0 && this.lingering.delete(entry)) entry.addedAt = now
  }

  /** Finds or creates the entry for a received dependency. Pass it to `inherit`, which adds it to the history. */
  inheritedEntry({ producer, epoch }: Dependency, target: Destination): Entry {
    // A burst of publications repeats one dependency, so this cache usually saves building the key.
    const { lastLookup } = target
    if (
      lastLookup !== undefined &&
      lastLookup.historyIndex >= 0 &&
      lastLookup.epoch === epoch &&
      lastLookup.producer === producer
    )
      return lastLookup
    const key = keyOf(target.kind, target.name, producer, epoch)
    let entry = this.#inherited.get(key)
    if (entry === undefined) {
      entry = new Entry(target, producer, epoch)
      this.#inherited.set(key, entry)
    }
    target.lastLookup = entry
    return entry
  }

  /** Merges a received dependency. The higher number wins, because another stream may have brought a later one. */
  inherit(entry: Entry, number: number, now: number): void {
    if (entry.historyIndex >= 0) {
      if (number > entry.number) this.#setNumber(entry, number, now)
      return
    }
    if (deliveryPathOf(entry.kind) === DeliveryPath.broadcast) {
      const key = keyOf(entry.kind, entry.destination, entry.producer, entry.epoch)
      if (number <= (this.#expired.get(key) ?? 0)) {
        this.#inherited.delete(key)
        return
      }
    }
    entry.target.inherited++
    this.set(entry, number, now)
  }

  /** Merges deferred dependencies and gives every entry a slot. Call it before encoding a stamp. */
  assignSlots(): void {
    if (this.deferred !== undefined) this.mergeDeferred()
    // New entries are appended, so a backward scan usually ends early.
    for (let i = this.entries.length - 1; this.#slotlessCount > 0; i--) {
      const entry = this.entries[i]!
      if (entry.slot >= 0) continue
      entry.slot = this.#freeSlots.pop() ?? this.#nextSlot++
      this.#slotlessCount--
    }
  }

  /**
   * Removes the entry if it is present. The last entry takes its index, so a caller that drops entries in a loop must
   * iterate backwards or over a copy. `isOwn` is false for an inherited entry.
   */
  drop(entry: Entry, isOwn: boolean): void {
    const { historyIndex, slot } = entry
    if (historyIndex < 0) return
    entry.historyIndex = -1
    if (isTopic(entry)) {
      this.#topicCount--
      this.lingering.delete(entry)
    }
    const last = this.entries.pop()!
    if (last !== entry) {
      this.entries[historyIndex] = last
      last.historyIndex = historyIndex
    }
    if (slot >= 0) this.#freeSlots.push(slot)
    else this.#slotlessCount--
    entry.slot = -1
    entry.changed = -1
    if (isOwn) return
    entry.target.inherited--
    const { kind, destination, producer, epoch } = entry
    this.#inherited.delete(keyOf(kind, destination, producer, epoch))
  }
}

function keyOf(kind: DestinationKind, destination: string, producer: string, epoch: number): string {
  return `${kind}${destination}\n${producer}\n${epoch}`
}

function isSameProducer(a: Dependency, b: Dependency): boolean {
  return a.epoch === b.epoch && a.producer === b.producer
}

const NO_DEPENDENCIES: readonly Dependency[] = []

function isTopic({ kind }: Dependency): boolean {
  return kind !== DestinationKind.host
}

function copyOf({ kind, destination, producer, epoch, number }: Dependency): Dependency {
  return { kind, destination, producer, epoch, number }
}
