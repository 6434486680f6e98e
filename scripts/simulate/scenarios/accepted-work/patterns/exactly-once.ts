/**
 * Exactly-once messages that add to a total. A message that resolved has committed. No id commits twice, even if the
 * sender's next process repeats it. Two hosts that run side by side never keep two halves of the total, and a host
 * that has met a stored total never starts another.
 */

import type { Agent, Receiver } from '../../../../../src/index.ts'
import { SPREAD_MS } from '../contacts.ts'
import type { Process } from '../process.ts'
import type { Pattern, Program } from '../program.ts'

export class ExactlyOnce implements Pattern {
  readonly #program: Program
  readonly #hosts: number[]
  readonly #isCoordinated: boolean
  readonly #ledgers: Process[] = []
  /** The process that committed each booking. */
  readonly #commits = new Map<number, Process>()
  /** The totals that have been committed, each with its storage. */
  readonly #totals = new Set<string>()
  /** The last booking with an `id` of each host, as the application's own database would remember it. */
  readonly #lastOrders = new Map<number, number>()
  /** `a b` means that `a` has committed a booking while the sender also knew of `b`. */
  readonly #rivals = new Set<string>()
  /** When each ledger with a disk first ran with a stored total. */
  readonly #storedAt = new Map<Process, number>()
  /** The ledgers that have been in contact with a total on another disk, each with the process that stored it. */
  readonly #witnesses = new Map<Process, Process>()

  constructor(program: Program) {
    this.#program = program
    this.#hosts = program.drawHosts(2)
    this.#isCoordinated = program.plan.hosts[0]!.expect !== undefined
  }

  async launch(process: Process): Promise<void> {
    if (!this.#hosts.includes(process.host)) return
    const program = this.#program
    const book: Receiver = async ({ data: id }, ctx) => {
      const total = ((await ctx.state.get('total')) ?? 0) + 1
      await ctx.commit([{ type: 'put', key: 'total', value: total }])
      const [earlier, storage] = [this.#commits.get(id), this.#storageOf(process)]
      const details = { id, total, on: process.name, earlier: earlier?.name }
      program.must(
        earlier === undefined || this.#mayRepeat(earlier, process),
        'an exactly-once message commits once',
        details
      )
      program.must(!this.#totals.has(`${storage} ${total}`), 'no commit is lost', details)
      const holder = this.#witnesses.get(process)
      program.must(holder === undefined, 'a stored total is not started again', { ...details, holder: holder?.name })
      this.#totals.add(`${storage} ${total}`)
      this.#commits.set(id, process)
      if (process.hasDisk && !this.#isCoordinated && !this.#storedAt.has(process))
        this.#storedAt.set(process, program.now)
    }
    const options = this.#isCoordinated ? { coordinated: true } : {}
    await process.persist(() => process.node.agent('ledger', { receive: { book }, ...options }))
    this.#ledgers.push(process)
    if (this.#storedAt.keys().some(({ storage }) => storage === process.storage))
      this.#storedAt.set(process, program.now)
  }

  async act(process: Process, client: Agent): Promise<void> {
    const program = this.#program
    this.#noteWitnesses()
    const isNamed = program.chance.happens(0.5)
    const repeated = isNamed && program.chance.happens(0.5) ? this.#lastOrders.get(process.host) : undefined
    const id = repeated ?? program.nextId()
    if (isNamed) this.#lastOrders.set(process.host, id)
    const known = this.#ledgers.filter((ledger) => program.contacts.areTogether(process, ledger, SPREAD_MS))
    const options = { type: 'book', delivery: 'exactly-once', ...(isNamed && { id: `order-${id}` }) } as const
    const mayBeRefused = (isNamed && !process.hasDisk) || (this.#hosts.length > 1 && !this.#isCoordinated)
    const send = () => client.send('ledger', id, options)
    const { error } = await program.call(process, isNamed ? 'book with an id' : 'book', id, send, mayBeRefused)
    if (error !== undefined) return
    // A commit may be acknowledged before its handler resumes.
    await process.wait(SPREAD_MS)
    const ledger = this.#commits.get(id)
    if (ledger === undefined) {
      const isUnseen = this.#isCoordinated && this.#ledgers.some((one) => !one.wasActive(one.startedAt, program.now))
      program.must(isUnseen, 'an exactly-once message that resolved has committed', { id })
    } else if (repeated === undefined && !this.#isCoordinated) this.#checkHalves(ledger, known)
  }

  #noteWitnesses(): void {
    const { contacts, now } = this.#program
    for (const [holder, at] of this.#storedAt) {
      for (const other of this.#ledgers) {
        if (other.storage !== holder.storage && at < now - SPREAD_MS && contacts.areTogether(holder, other, SPREAD_MS))
          this.#witnesses.set(other, holder)
      }
    }
  }

  /** State in memory belongs to one process, so its successor starts without the commit. */
  #mayRepeat(earlier: Process, later: Process): boolean {
    const program = this.#program
    if (this.#storageOf(earlier) === this.#storageOf(later) || earlier.hasDisk) return false
    return (
      program.excuse('last-copy', earlier.isStopping || later.isStopping) ||
      program.excuse(
        'separate-meshes',
        earlier.host === later.host && !program.contacts.areTogether(earlier, later, SPREAD_MS)
      )
    )
  }

  #checkHalves(ledger: Process, known: readonly Process[]): void {
    for (const other of known.filter((one) => one !== ledger && !one.isStopping)) {
      this.#rivals.add(`${ledger.name} ${other.name}`)
      const details = { hosts: [ledger.name, other.name] }
      this.#program.must(!this.#rivals.has(`${other.name} ${ledger.name}`), 'a total is not split in two', details)
    }
  }

  #storageOf(process: Process): string {
    return this.#isCoordinated ? 'control plane' : process.storage
  }
}
