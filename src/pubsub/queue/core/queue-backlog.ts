/** The backlog of one queue group at a publisher. */

import { RemovableQueue } from '../../../base/core/collections/removable-queue.ts'
import type { Charges } from '../../../delivery/core/failure-policy.ts'
import type { Settled } from '../../core/queue-types.ts'

/** A publication that a queue group has not finished. */
export interface WorkItem {
  readonly serial: number
  readonly topic: string
  readonly bytes: Uint8Array
  /** Its number in this node's log, if it was read from there. */
  readonly sequence: number | undefined
  /** Set for an orphan, which a member on this node held when its publisher ended. */
  readonly publisher?: string
  /** Set if the work item replays a dead letter. */
  readonly settled: Settled | undefined
  /** The earlier attempts that may have started. */
  redeliveries: number
  /** Keys of the members whose filter or rules rejected it. */
  declined: string[] | undefined
  /** Set once all members have declined it soon after another has left: how long it waits for a new member. */
  heldUntil?: number
  /** Undefined until an attempt ends without success. */
  charges: Charges | undefined
  /** When it entered the group. */
  readonly since: number
  /** When it was last assigned, and when a loop last threw on it. */
  assignedAt: number
  failedAt: number
  /** It is not assigned before this time, except in a handover. */
  dueAt: number
  /** It was lost with a member or on its way to one, so it is assigned by itself. */
  unbatched: boolean
  /** It was the only work item in its latest assignment, so it did not wait in a prefetched batch. */
  alone: boolean
  /** Its entry in the backlog, while it waits there. */
  ticket: Ticket | undefined
}

interface Ticket {
  readonly item: WorkItem
  readonly lines: RemovableQueue<Ticket>[]
  gone: boolean
}

/** FIFO queue with several named lanes. A work item can wait in many lanes; taking it from one removes it from all. */
export class QueueBacklog {
  readonly #lanes = new Map<string, RemovableQueue<Ticket>>()
  #all = new RemovableQueue<Ticket>()
  bytes = 0

  get length(): number {
    return this.#all.length
  }

  lengthOf(lane: string): number {
    return this.#lanes.get(lane)?.length ?? 0
  }

  add(item: WorkItem, lanes: readonly string[], end: 'front' | 'back'): void {
    const ticket: Ticket = { item, lines: [this.#all, ...lanes.map((lane) => this.#line(lane))], gone: false }
    for (const line of ticket.lines) {
      if (end === 'front') line.unshift(ticket)
      else line.push(ticket)
    }
    item.ticket = ticket
    this.bytes += item.bytes.length
  }

  /** Its work items stay in the backlog. */
  deleteLane(lane: string): void {
    this.#lanes.delete(lane)
  }

  first(lane: string): WorkItem | undefined {
    return this.#lanes.get(lane)?.peek()?.item
  }

  /** Removes the first work item of a lane, or the first of all work items. */
  take(lane?: string): WorkItem | undefined {
    const line = lane === undefined ? this.#all : this.#lanes.get(lane)
    const ticket = line?.shift()
    if (ticket === undefined) return undefined
    this.#release(ticket, line)
    return ticket.item
  }

  /** The work items of these lanes, oldest first. */
  itemsOf(...lanes: string[]): WorkItem[] {
    const items = lanes.flatMap((lane) => Array.from(this.#lanes.get(lane) ?? [], ({ item }) => item))
    return items.sort((a, b) => a.serial - b.serial)
  }

  /** Returns false if the work item is not in the backlog. */
  remove({ ticket }: WorkItem): boolean {
    if (ticket !== undefined) this.#release(ticket, undefined)
    return ticket !== undefined
  }

  #release(ticket: Ticket, shiftedFrom: RemovableQueue<Ticket> | undefined): void {
    ticket.gone = true
    ticket.item.ticket = undefined
    for (const line of ticket.lines) if (line !== shiftedFrom) line.forget()
    this.bytes -= ticket.item.bytes.length
  }

  /** Removes all work items and returns them in order. */
  clear(): WorkItem[] {
    const items = Array.from(this.#all, ({ item }) => item)
    for (const item of items) item.ticket = undefined
    this.#all = new RemovableQueue()
    this.#lanes.clear()
    this.bytes = 0
    return items
  }

  #line(lane: string): RemovableQueue<Ticket> {
    let line = this.#lanes.get(lane)
    if (line === undefined) this.#lanes.set(lane, (line = new RemovableQueue()))
    return line
  }
}
