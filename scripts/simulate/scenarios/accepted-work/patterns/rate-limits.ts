/**
 * A daily quota for each user, shared by all nodes. No user gets more than the quota. A new user gets the whole quota
 * after any deployment, however many other users there are, and at least half of it if hosts have slept.
 */

import type { Process } from '../process.ts'
import type { Pattern, Program } from '../program.ts'

const CAPACITY = 20
const QUOTA = { capacity: CAPACITY, refillRate: CAPACITY / 86_400 }
const USERS = ['ada', 'bob']
/** More than the keys that a limit tracks one by one. */
const CROWD = 10_001

export class RateLimits implements Pattern {
  readonly isOptional = true
  readonly #program: Program
  /** The processes whose limit has been ready or has granted tokens. */
  readonly #members: Process[] = []
  readonly #grants: { key: string; at: number; count: number }[] = []
  /** How often the quota has had to start afresh. */
  #foundings = 0

  constructor(program: Program) {
    this.#program = program
  }

  async launch(process: Process): Promise<void> {
    const create = () => process.node.rateLimits.create('daily', { ...QUOTA, distributed: true })
    await process.persist(() => create().ready.then(() => this.#addMember(process)))
  }

  #addMember(process: Process): void {
    if (this.#members.includes(process)) return
    const { contacts } = this.#program
    // The disk of the last member to stop has all the buckets.
    const isStored = this.#members.every(
      (other) =>
        other.storage === process.storage ||
        this.#members.some((last) => last.storage === process.storage && last.stoppingAt > other.stoppedAt)
    )
    const hasMember = contacts.expectedBy(process).some((other) => this.#members.includes(other) && other.isActive)
    const isFounder = this.#members.length === 0 || !(hasMember || isStored)
    this.#program.note(`the limit of ${process.name} is ready${isFounder ? ', with no other member' : ''}`)
    if (isFounder) this.#foundings++
    this.#members.push(process)
  }

  async act(process: Process): Promise<void> {
    const program = this.#program
    const key = program.chance.pick(USERS)
    const granted = await this.#acquire(process, key, 1 + program.chance.below(CAPACITY / 2))
    this.#grants.push({ key, at: program.now, count: granted })
    const total = this.#grantedBy(key, program.now)
    // The documented bound lets each node store one token, and the refill of a run is less than one.
    const quota = CAPACITY + program.plan.hosts.length
    if (total <= quota) return
    const absences = program.processes.flatMap(({ sleeps }) =>
      sleeps.filter(({ from }) => from < program.now - 600_000)
    )
    // A stop that has rejected with a count of keys has lost the grants up to then.
    const abandoning = program.processes.filter(({ abandoned }) => abandoned['rateLimitKeys'] !== undefined)
    const lost = Math.max(0, ...abandoning.map(({ stoppedAt }) => this.#grantedBy(key, stoppedAt)))
    const isExcused =
      program.excuse('abandoned', total <= quota + lost) ||
      program.excuse('last-copy', total <= quota * this.#foundings) ||
      program.excuse('long-absence', total <= quota * (this.#foundings + absences.length))
    program.must(isExcused, 'a quota is not exceeded', { key, total, foundings: this.#foundings })
  }

  #grantedBy(key: string, time: number): number {
    return this.#grants.reduce((sum, grant) => (grant.key === key && grant.at <= time ? sum + grant.count : sum), 0)
  }

  async probe(process: Process): Promise<void> {
    const program = this.#program
    const granted = await this.#acquire(process, 'newcomer', CAPACITY)
    // The share of a process that stopped while its peers slept may still be withheld.
    const hasSlept = program.processes.some(({ sleeps }) => sleeps.length > 0)
    program.must(granted >= (hasSlept ? CAPACITY / 2 : CAPACITY - 1), 'a new user gets a quota', {
      on: process.name,
      granted
    })
    if (!program.chance.happens(0.1)) return
    const { rateLimits } = process.node
    rateLimits.create('local', QUOTA)
    await program.call(process, 'acquire for a crowd', program.nextId(), async () => {
      for (let user = 0; user < CROWD; user++) {
        const { granted } = await rateLimits.acquire('local', 1, { key: `user-${user}` })
        program.must(granted, 'a new user gets a quota', { user })
      }
    })
  }

  /** Takes tokens one by one until it is refused, and resolves with their number. */
  async #acquire(process: Process, key: string, most: number): Promise<number> {
    const program = this.#program
    let granted = 0
    await program.call(process, `acquire ${most} for ${key}`, program.nextId(), async () => {
      while (granted < most && (await process.node.rateLimits.acquire('daily', 1, { key })).granted) granted++
    })
    if (granted > 0) this.#addMember(process)
    program.note(`${key} got ${granted} on ${process.name}`)
    return granted
  }
}
