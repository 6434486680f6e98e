/** Works out from `node.peers()` which processes are in contact, and so what each could have known. */

import type { Plan } from './plan.ts'
import { ABSENCE_MS, type Process } from './process.ts'

/** The time for news to reach every process that is in contact. */
export const SPREAD_MS = 3_000

interface Contact {
  since: number
  /** The last sample that found the two in contact. */
  until: number
}

export class Contacts {
  readonly #plan: Plan
  readonly #processes: readonly Process[]
  readonly #now: () => number
  readonly #contacts = new Map<Process, Map<Process, Contact>>()
  /** When each process first had a reason to take its peers for the mesh, and which processes those were. */
  readonly #reached = new Map<Process, { readonly at: number; readonly circle: ReadonlySet<Process> }>()
  /** For each awake process, those that are connected to it by some path, including itself. */
  #circles = new Map<Process, Set<Process>>()
  #sampledAt = 0

  constructor(plan: Plan, processes: readonly Process[], now: () => number) {
    this.#plan = plan
    this.#processes = processes
    this.#now = now
  }

  sample(): void {
    const now = this.#now()
    const awake = this.#processes.filter((process) => process.stoppedAt > now && !process.isAsleep)
    const circles = new Map(awake.map((process) => [process, new Set([process])]))
    const lists = new Map(awake.map((process) => [process, process.node.peers().map(({ peerId }) => peerId)]))
    for (const a of awake) {
      for (const b of awake) {
        if (!lists.get(a)!.includes(b.peer) || !lists.get(b)!.includes(a.peer)) continue
        const merged = new Set([...circles.get(a)!, ...circles.get(b)!])
        for (const member of merged) circles.set(member, merged)
      }
    }
    for (const [process, circle] of circles) {
      // A peer that is leaving can still tell a process that it has joined.
      const hasReached = (): boolean =>
        [...circle].some((member) => this.#mayFound(member, circle)) ||
        [...this.#reached.keys()].some(({ peer }) => lists.get(process)!.includes(peer))
      if (!this.#reached.has(process) && hasReached())
        this.#reached.set(process, { at: now, circle: this.#merged(circle) })
      const contacts = this.#contacts.get(process) ?? new Map<Process, Contact>()
      this.#contacts.set(process, contacts)
      for (const other of circle) {
        const contact = contacts.get(other)
        contacts.set(other, { since: contact?.until === this.#sampledAt ? contact.since : now, until: now })
      }
    }
    this.#circles = circles
    this.#sampledAt = now
  }

  hasReached(process: Process): boolean {
    return this.#reached.has(process)
  }

  /** Whether the two have been in contact for the last `ms`. */
  areTogether(a: Process, b: Process, ms = 0): boolean {
    return this.#circles.get(a)?.has(b) === true && this.#contacts.get(a)!.get(b)!.since <= this.#now() - ms
  }

  /**
   * The other running processes that a call of `process` must account for: those that it has met and not yet given up,
   * and the whole mesh while it has not reached the mesh.
   */
  expectedBy(process: Process): Process[] {
    this.sample()
    return this.#processes.filter((other) => {
      if (other === process || other.isStopping) return false
      if (!this.#reached.has(process)) return this.#reached.has(other) && other.isActive
      return (this.#contacts.get(process)?.get(other)?.until ?? -ABSENCE_MS) > this.#now() - ABSENCE_MS
    })
  }

  /** Whether the process has woken from an absence that its peers gave up on, and they need not know that yet at `time`. */
  hasJustReturned({ sleeps }: Process, time: number): boolean {
    return sleeps.some(({ from, to }) => to - from > ABSENCE_MS && to <= time && to > time - SPREAD_MS)
  }

  /** Whether `other` was in the mesh when `process` reached it, or is in a mesh that `process` has yet to reach. */
  wasThere(other: Process, process: Process, ms = 0): boolean {
    const [theirs, own] = [this.#reached.get(other), this.#reached.get(process)]
    return theirs !== undefined && theirs.at <= (own?.at ?? this.#now()) - ms && own?.circle.has(other) !== false
  }

  /** Leaves out the processes of two meshes that have only just met, and so have yet to learn of each other. */
  #merged(circle: ReadonlySet<Process>): Set<Process> {
    const now = this.#now()
    const hasJustMet = (a: Process, b: Process): boolean => {
      const contact = this.#contacts.get(a)?.get(b)
      const since = contact !== undefined && contact.until >= this.#sampledAt ? contact.since : now
      return since > now - SPREAD_MS && [a, b].every((one) => (this.#reached.get(one)?.at ?? now) < since)
    }
    return new Set([...circle].filter((a) => ![...circle].some((b) => hasJustMet(a, b))))
  }

  #mayFound(process: Process, circle: ReadonlySet<Process>): boolean {
    if (this.#reached.has(process)) return true
    const { hosts, topology } = this.#plan
    const former = this.#processes.findLast(
      ({ host, stoppedAt }) => host === process.host && stoppedAt <= process.startedAt
    )
    const isSeed = hosts[process.host]!.bootstrap.length === 0
    if (circle.size > 1) return isSeed || (process.hasDisk && former !== undefined) || topology === 'mutual'
    // The peers stay with a running seed, so none dials a second process that starts beside it.
    const isBeside = ({ host, startedAt, stoppedAt }: Process): boolean =>
      host === process.host && startedAt < process.startedAt && stoppedAt > process.startedAt
    if (isSeed && this.#processes.some(isBeside)) return true
    // A restarted seed finds the peers that it has stored, and is found by those that list it.
    const willMeet = ([other, { since, until }]: [Process, Contact]): boolean =>
      other.wasActive(process.startedAt, this.#now()) &&
      until - since > SPREAD_MS &&
      until > former!.stoppingAt - SPREAD_MS &&
      (process.hasDisk || hosts[other.host]!.bootstrap.includes(process.host))
    return isSeed && ![...(this.#contacts.get(former!) ?? [])].some(willMeet)
  }
}
