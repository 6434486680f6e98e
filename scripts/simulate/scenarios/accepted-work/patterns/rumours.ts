/** Rumours. One that resolved reaches every listener once, even if its origin stops. An expired one does not return. */

import { Violation } from '../../../violation.ts'
import type { Process } from '../process.ts'
import type { Pattern, Program } from '../program.ts'

/** The default `ttl`. */
const TTL_MS = 30_000
/** How long a listener must stay to be owed a rumour. */
const ARRIVAL_MS = 10_000

interface Spread {
  readonly origin: Process
  readonly at: number
  readonly heard: Set<Process>
  /** The listeners that the origin had to account for. Empty until the call has resolved. */
  audience: readonly Process[]
  resolvedAt: number
}

export class Rumours implements Pattern {
  readonly isOptional = true
  readonly #program: Program
  readonly #listeners = new Set<Process>()
  readonly #spreads = new Map<number, Spread>()
  /** The processes that each stopping process had to account for. */
  readonly #expected = new Map<Process, readonly Process[]>()

  constructor(program: Program) {
    this.#program = program
  }

  async launch(process: Process): Promise<void> {
    this.#listeners.add(process)
    void this.#listen(process)
  }

  async #listen(process: Process): Promise<void> {
    const program = this.#program
    for await (const { message } of process.node.gossip.listen('news')) {
      const { heard, resolvedAt, origin } = this.#spreads.get(message.data)!
      const details = { id: message.data, on: process.name, resolvedAt }
      const isLate = program.now > resolvedAt + TTL_MS + ARRIVAL_MS && origin !== process
      // Data that was sent in time waits in the socket of a suspended process.
      const wasHeld = isLate && program.excuse('asleep', process.sleptBetween(resolvedAt, program.now))
      program.must(!heard.has(process), 'a rumour is heard once', details)
      program.must(!isLate || wasHeld, 'an expired rumour does not return', details)
      heard.add(process)
    }
  }

  async act(origin: Process): Promise<void> {
    const program = this.#program
    const id = program.nextId()
    const spread: Spread = { origin, at: program.now, heard: new Set(), audience: [], resolvedAt: Infinity }
    this.#spreads.set(id, spread)
    const { error } = await program.call(origin, 'spread', id, () => origin.node.gossip.spread('news', id))
    if (error !== undefined) return
    spread.resolvedAt = program.now
    spread.audience = program.contacts.expectedBy(origin).filter((other) => this.#listeners.has(other))
  }

  stopping(process: Process): void {
    this.#expected.set(process, this.#program.contacts.expectedBy(process))
  }

  *missing(): Iterable<Violation> {
    const program = this.#program
    for (const [id, { origin, at, resolvedAt, heard, audience }] of this.#spreads) {
      for (const listener of audience) {
        const wokeAt = listener.sleeps.findLast(({ from }) => from < resolvedAt + ARRIVAL_MS)?.to ?? 0
        const end = Math.max(resolvedAt, wokeAt) + ARRIVAL_MS
        if (heard.has(listener) || listener.stoppingAt < end) continue
        const holders = [origin, ...heard]
        const isReported = holders.some(({ abandoned }) => (abandoned.rumours ?? 0) > 0)
        if (program.excuse('abandoned', isReported)) continue
        const isAsleep = end > at + TTL_MS || listener.sleptBetween(end - ARRIVAL_MS + 1, end)
        if (program.excuse('asleep', isAsleep || holders.some((holder) => holder.sleptBetween(at, end)))) continue
        // The heirs of the origin have stopped before the listener woke, and the last of them had never met it.
        const last = holders.reduce((a, b) => (b.stoppedAt > a.stoppedAt ? b : a))
        const isGone = wokeAt > at && last.stoppingAt < end && !this.#expected.get(last)!.includes(listener)
        if (program.excuse('last-copy', isGone)) continue
        yield new Violation('a rumour reaches every listener', { id, origin: origin.name, listener: listener.name })
      }
    }
  }
}
