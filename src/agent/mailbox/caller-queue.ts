/** The bounded queue of one handler, shared fairly between nodes and between the callers of each node. */

import { callerOf, isOrdered } from '../../../protocols/point-to-point/messages.ts'
import { RemovableQueue } from '../../base/core/collections/removable-queue.ts'
import { FairQueue, Lane } from '../../base/core/flow/fair-queue.ts'
import { fitsShare, RESERVE } from '../../base/core/flow/fair-share.ts'
import { type QueueLimits, Watermarks } from '../../base/core/flow/watermarks.ts'
import type { WorkItem } from '../work-item.ts'

type Item = Pick<WorkItem, 'peer' | 'message' | 'job'>

interface Usage {
  messages: number
  bytes: number
}

interface NodeUsage extends Usage {
  callers: number
}

/** What one caller has queued. The object lasts at least while the caller has items. */
export interface Caller extends Readonly<Usage> {
  readonly node: Readonly<NodeUsage>
}

interface Entry<T> {
  /** Undefined once it is gone. */
  item: T | undefined
  readonly bytes: number
  readonly lane: CallerLane<T>
  /** Increases in order of arrival. */
  readonly ticket: number
  readonly ordered: boolean
  gone: boolean
}

class CallerLane<T> extends Lane implements Caller {
  readonly entries = new RemovableQueue<Entry<T>>()
  readonly node: NodeUsage
  messages = 0
  bytes = 0

  constructor(peer: string, caller: string, node: NodeUsage) {
    super(peer, caller)
    this.node = node
  }
}

const NOTHING: Usage = { messages: 0, bytes: 0 }

/**
 * Two-level fair queue. Nodes have equal shares, so a node gains nothing from many agent names. Replicated jobs count as
 * one caller, because their leader has already ordered them.
 *
 * Invariants:
 * - The items of one caller leave in arrival order.
 * - Messages in causal or total order leave in arrival order, because any may depend on an earlier one of another caller.
 * - One caller can fill `maxQueue`. All callers together exceed it by at most `RESERVE`, apart from `add`.
 * - A lane is empty only if it is the only one. A single caller therefore costs no lookup and no new lane.
 */
export class CallerQueue<T extends Item> {
  readonly #limits: QueueLimits
  readonly #marks: Watermarks
  readonly #lanes = new FairQueue<CallerLane<T>>()
  readonly #nodes = new Map<string, NodeUsage>()
  readonly #ordered = new RemovableQueue<Entry<T>>()
  /** The lane that was used last. */
  #recent: CallerLane<T> | undefined
  /** A lane that was served while it was alone. It is charged when another caller arrives. */
  #uncharged: CallerLane<T> | undefined
  #tickets = 0

  constructor(limits: QueueLimits) {
    this.#limits = limits
    this.#marks = new Watermarks(limits)
  }

  get length(): number {
    return this.#marks.messages
  }

  get bytes(): number {
    return this.#marks.bytes
  }

  /** See `Watermarks`. */
  get pressed(): boolean {
    return this.#marks.pressed
  }

  /** The number of nodes whose callers have a lane. */
  get nodes(): number {
    return this.#nodes.size
  }

  callerOf(item: Item): Caller | undefined {
    return this.#find(item)
  }

  nodeOf(item: Item): Caller['node'] | undefined {
    return this.#nodes.get(ownerOf(item))
  }

  /** Whether the item's caller has anything queued. */
  hasCaller(item: Item): boolean {
    return this.length > 0 && this.#find(item) !== undefined
  }

  /** Whether a queued item has to start before this one. */
  precedes(item: Item): boolean {
    return this.hasCaller(item) || (this.#ordered.length > 0 && isOrdered(item.message))
  }

  /** Whether the item's caller holds at least its equal share of the low watermark. */
  isHeavy(item: Item): boolean {
    const lane = this.#find(item)
    if (lane === undefined) return false
    const { lowWatermark, maxQueue } = this.#limits
    const share = lowWatermark / this.#nodes.size / lane.node.callers
    return lane.messages >= share || lane.bytes >= (maxQueue.bytes * share) / maxQueue.messages
  }

  /** Whether an item fits without the reserve. */
  hasRoom(bytes: number): boolean {
    return this.#marks.fits(bytes)
  }

  /** The callers of a node that has filled the queue get half of the reserve. The rest is left for other nodes. */
  fits(item: Item, bytes: number): boolean {
    return (
      this.#marks.fits(bytes) ||
      this.#fitsReserve(this.nodeOf(item) ?? NOTHING, bytes, RESERVE) ||
      this.#fitsReserve(this.#find(item) ?? NOTHING, bytes, RESERVE / 2)
    )
  }

  #fitsReserve(own: Usage, size: number, reserve: number): boolean {
    const { messages, bytes } = this.#limits.maxQueue
    return (
      fitsShare(messages, this.length, own.messages, 1, reserve * messages) &&
      fitsShare(bytes, this.bytes, own.bytes, size, reserve * bytes)
    )
  }

  /** Returns false if the item does not fit. */
  push(item: T, bytes: number): boolean {
    if (!this.fits(item, bytes)) return false
    this.add(item, bytes)
    return true
  }

  /** Queues the item regardless of the limits. */
  add(item: T, bytes: number): void {
    const lane = (this.#recent = this.#find(item) ?? this.#open(item))
    const entry = { item, bytes, lane, ticket: this.#tickets++, ordered: isOrdered(item.message), gone: false }
    lane.entries.push(entry)
    if (entry.ordered) this.#ordered.push(entry)
    count(lane, 1, bytes)
    this.#marks.add(bytes)
  }

  /** What `shift` would return. */
  peek(): T | undefined {
    return this.length === 0 ? undefined : this.#servedFor(this.#lanes.first!).entries.peek()!.item
  }

  shift(): T | undefined {
    if (this.length === 0) return undefined
    const turn = this.#lanes.first!
    if (this.#lanes.size === 1) return this.#take((this.#uncharged = turn))
    this.#lanes.charge(turn, 1)
    return this.#take(this.#servedFor(turn))
  }

  /** An ordered message that has to wait gives its turn to the caller of the oldest ordered message. */
  #servedFor(turn: CallerLane<T>): CallerLane<T> {
    return turn.entries.peek()!.ordered ? this.#ordered.peek()!.lane : turn
  }

  /** Removes the oldest item of the largest caller of the largest node. The queue must not be empty. */
  evict(): T {
    let largest = this.#lanes.first!
    if (this.#lanes.size === 1) return this.#take(largest)
    const unit = this.length >= this.#limits.maxQueue.messages ? 'messages' : 'bytes'
    for (const lane of this.#lanes.lanes()) {
      const larger = lane.node[unit] - largest.node[unit] || lane[unit] - largest[unit]
      if ((larger || largest.entries.peek()!.ticket - lane.entries.peek()!.ticket) > 0) largest = lane
    }
    return this.#take(largest)
  }

  /** Removes and returns the items that match, visiting them in arrival order. */
  extract(matches: (item: T) => boolean): T[] {
    if (this.length === 0) return []
    const entries: Entry<T>[] = []
    for (const lane of this.#lanes.lanes()) for (const entry of lane.entries) entries.push(entry)
    if (this.#lanes.size > 1) entries.sort((a, b) => a.ticket - b.ticket)
    return entries
      .filter(({ item }) => matches(item!))
      .map((entry) => {
        const item = this.#remove(entry)
        entry.lane.entries.forget()
        return item
      })
  }

  #take(lane: CallerLane<T>): T {
    return this.#remove(lane.entries.shift()!)
  }

  #remove(entry: Entry<T>): T {
    const { item, lane, bytes, ordered } = entry
    const isOldest = ordered && this.#ordered.peek() === entry
    if (isOldest) this.#ordered.shift()
    entry.gone = true
    entry.item = undefined
    if (ordered && !isOldest) this.#ordered.forget()
    count(lane, -1, -bytes)
    this.#marks.remove(bytes)
    if (lane.messages === 0 && this.#lanes.size > 1) this.#close(lane)
    return item!
  }

  #find(item: Item): CallerLane<T> | undefined {
    const recent = this.#recent
    const owner = ownerOf(item)
    if (recent?.owner === owner && recent.tenant === item.message.source) return recent
    return this.#lanes.get(owner, callerKeyOf(item))
  }

  #open(item: Item): CallerLane<T> {
    if (this.length === 0 && this.#lanes.size > 0) this.#close(this.#lanes.first!)
    const owner = ownerOf(item)
    let node = this.#nodes.get(owner)
    if (node === undefined) this.#nodes.set(owner, (node = { messages: 0, bytes: 0, callers: 0 }))
    node.callers++
    const lane = this.#lanes.add(new CallerLane(owner, callerKeyOf(item), node))
    this.#lanes.activate(lane, 1)
    if (this.#uncharged !== undefined) this.#lanes.charge(this.#uncharged, 1)
    this.#uncharged = undefined
    return lane
  }

  #close(lane: CallerLane<T>): void {
    this.#lanes.delete(lane)
    if (--lane.node.callers === 0) this.#nodes.delete(lane.owner)
    this.#recent = this.#uncharged = undefined
  }
}

function ownerOf(item: Item): string {
  return item.job === undefined ? item.peer : ''
}

export function callerKeyOf(item: Item): string {
  return item.job === undefined ? callerOf(item.message.source) : ''
}

function count(lane: CallerLane<unknown>, messages: number, bytes: number): void {
  lane.messages += messages
  lane.bytes += bytes
  lane.node.messages += messages
  lane.node.bytes += bytes
}
