/** The backlog of one queue group at a publisher. */

import { RemovableQueue } from '../../base/core/removable-queue.ts'

/** A publication that a queue group has not finished. */
export interface Job {
  readonly serial: number
  readonly topic: string
  readonly bytes: Uint8Array
  redelivered: boolean
  /** Keys of the members whose filter or rules rejected it. */
  declined: string[] | undefined
  /** Keys of the members that died with it, or whose loop ended on it. */
  crashed: string[] | undefined
  /** It was the only job in its latest assignment, so it did not wait in a prefetched batch. */
  alone: boolean
}

interface Ticket {
  readonly job: Job
  readonly lines: RemovableQueue<Ticket>[]
  gone: boolean
}

/** FIFO queue with several named lanes. A job can wait in many lanes; taking it from one removes it from all. */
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

  add(job: Job, lanes: readonly string[], end: 'front' | 'back'): void {
    const ticket: Ticket = { job, lines: [this.#all, ...lanes.map((lane) => this.#line(lane))], gone: false }
    for (const line of ticket.lines) {
      if (end === 'front') line.unshift(ticket)
      else line.push(ticket)
    }
    this.bytes += job.bytes.length
  }

  /** Removes the first job of a lane, or the first of all jobs. */
  take(lane?: string): Job | undefined {
    const line = lane === undefined ? this.#all : this.#lanes.get(lane)
    const ticket = line?.shift()
    if (ticket === undefined) return undefined
    ticket.gone = true
    for (const other of ticket.lines) if (other !== line) other.forget()
    this.bytes -= ticket.job.bytes.length
    return ticket.job
  }

  /** Removes all jobs and returns them in order. */
  clear(): Job[] {
    const jobs = Array.from(this.#all, ({ job }) => job)
    this.#all = new RemovableQueue()
    this.#lanes.clear()
    this.bytes = 0
    return jobs
  }

  #line(lane: string): RemovableQueue<Ticket> {
    let line = this.#lanes.get(lane)
    if (line === undefined) this.#lanes.set(lane, (line = new RemovableQueue()))
    return line
  }
}
