/** A lock. It has one holder at a time, and each holder has a higher token than the earlier ones. */

import type { ConsensusLock } from '../../../../../src/index.ts'
import type { Process } from '../process.ts'
import type { Pattern, Program } from '../program.ts'

/** A process that stops without a quorum cannot release the lock, so its lease of 10 s has to run out. */
const LEASES_MS = 30_000

export class Locks implements Pattern {
  readonly #program: Program
  readonly #holders = new Map<ConsensusLock, Process>()
  #highestToken = 0

  constructor(program: Program) {
    this.#program = program
  }

  /** The start-up ends when the control plane works. */
  async launch(process: Process): Promise<void> {
    await process.persist(async () => (await process.node.consensus('control-plane')).read('version'))
  }

  async act(process: Process): Promise<void> {
    const program = this.#program
    const [id, floor] = [program.nextId(), this.#highestToken]
    const options = program.isCalm ? { timeout: LEASES_MS } : {}
    const acquire = async () => (await process.node.consensus('control-plane')).lock('migrate', options)
    const result = await program.call(process, 'lock', id, acquire)
    if (result.error !== undefined) return
    const lock = result.value
    program.must(lock.token > floor, 'a later holder has a higher token', { id, token: lock.token, floor })
    this.#highestToken = Math.max(this.#highestToken, lock.token)
    this.#holders.set(lock, process)
    this.sample()
    await process.wait(program.chance.magnitude(5, program.isCalm ? 50 : 2_000))
    this.#holders.delete(lock)
    await program.call(process, 'release', id, () => lock.release())
  }

  sample(): void {
    const program = this.#program
    const holders = [...this.#holders].flatMap(([{ lost }, process]) => (lost.aborted ? [] : [process]))
    if (holders.length < 2) return
    const awake = holders.filter((one) => !program.excuse('asleep', one.sleptBetween(program.now - 1, program.now)))
    program.must(awake.length < 2, 'a lock has one holder', { holders: awake.map(({ name }) => name) })
  }
}
