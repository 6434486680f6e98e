import type { KeyValueGroup, MeshError } from '../../../../src/index.ts'
import type { DiskSnapshot } from '../../../../src/testing/disk.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { Scenario } from '../types.ts'
import { OperatedGroup } from './operated-group.ts'

const WAIT = { timeout: 60_000 }
const ROUNDS = 3

/**
 * A minority of three or five voters loses files or whole disks, is put back from a copy, or runs out of space. Or a
 * majority moves to new volumes. The group heals by itself before the next fault. No acknowledged write is lost, no
 * strong read is stale, and fencing tokens always rise.
 */
export const voterDisks: Scenario = {
  name: 'consensus-voter-disks',
  async play(sim) {
    const { chance, seed } = sim
    const disks = { syncLatency: [0.2, chance.pick([2, 10, 40])] as const }
    await using site = await OperatedGroup.start(chance.pick([3, 3, 5]), 1, { ...sim.network(0.01), seed, disks })
    try {
      await new DiskFaultRun(sim, site).run()
    } finally {
      sim.include({ messages: 0, faults: ROUNDS, elapsed: site.mesh.now, trace: site.mesh.trace.lines })
    }
  }
}

class DiskFaultRun {
  readonly #sim: SimulationRun
  readonly #site: OperatedGroup
  readonly #client: KeyValueGroup
  /** Each key's value is the key itself. */
  readonly #acknowledged: string[] = []
  #token = 0

  constructor(sim: SimulationRun, site: OperatedGroup) {
    this.#sim = sim
    this.#site = site
    this.#client = site.groups.at(-1)!
  }

  async run(): Promise<void> {
    const faults = [this.#loseData, this.#loseData, this.#loseData, this.#fillDisks, this.#moveMajority]
    await this.#checkHealed()
    for (let round = 0; round < ROUNDS; round++) {
      const fault = this.#sim.chance.pick(faults)
      this.#sim.note(this.#site.mesh, fault.name)
      await fault.call(this)
      await this.#checkHealed()
    }
  }

  /** The damaged and the lagging voters are a majority, and none of them has the latest writes. */
  async #loseData(): Promise<void> {
    const site = this.#site
    const { chance } = this.#sim
    const victims = this.#minority()
    const intact = chance.shuffled(site.voters.filter((i) => !victims.includes(i)))
    const lagging = intact.splice(0, (site.voters.length + 1) / 2 - victims.length)
    const copies = victims.map((i) => site.mesh.snapshot(i))
    // Files that are overwritten in place reveal a copy only if the manifest has been replaced since.
    const inPlace = chance.happens(0.3)
    if (inPlace) await site.restart(...victims)
    site.crash(...lagging)
    await this.#write()
    const absent = chance.happens(0.7) ? intact : []
    site.crash(...absent, ...victims)
    for (const [n, i] of victims.entries()) this.#damage(i, copies[n]!, inPlace)
    for (const i of chance.shuffled([...victims, ...lagging])) await this.#restartDamaged(i)
    await site.mesh.advance(chance.between(0, 2_000))
    if (chance.happens(0.3)) await site.restart(chance.pick([...victims, ...lagging]))
    await this.#checkStrongRead(chance.pick([...victims, ...lagging]), chance.between(500, 6_000))
    await site.restart(...absent)
  }

  #damage(i: number, copy: DiskSnapshot, inPlace: boolean): void {
    const { chance } = this.#sim
    const disk = this.#site.disk(i)
    const damage = chance.pick(['erase', 'delete', 'copy'] as const)
    const path = chance.pick([...disk.files().keys()])
    this.#sim.note(this.#site.mesh, `${damage} on ${i}${damage === 'delete' ? `: ${path}` : ''}`)
    if (damage === 'erase') disk.erase()
    else if (damage === 'delete') disk.delete(path)
    else disk.copyBack(copy, { inPlace, deleteOthers: chance.happens(0.5) })
  }

  /** An operator repairs or empties a folder that is refused. */
  async #restartDamaged(i: number): Promise<void> {
    const site = this.#site
    try {
      await site.restart(i)
    } catch (error) {
      if ((error as MeshError).code !== 'ERR_CORRUPT') throw error
      site.crash(i)
      if (this.#sim.chance.happens(0.5)) await site.mesh.repair(i)
      else site.disk(i).erase()
      await site.restart(i)
    }
  }

  /** The other voters keep committing, and the victims rejoin without a restart. */
  async #fillDisks(): Promise<void> {
    const site = this.#site
    const { chance } = this.#sim
    const victims = this.#minority()
    for (const i of victims) site.mesh.disk(i).capacity = 0
    await this.#write()
    await site.mesh.advance(chance.between(0, 3_000))
    await this.#checkStrongRead(chance.pick(victims), WAIT.timeout)
    const crashed = victims.filter(() => chance.happens(0.2))
    site.crash(...crashed)
    for (const i of victims) site.mesh.disk(i).capacity = Infinity
    await site.restart(...crashed)
  }

  /** Either the moved or the intact voters lack the latest writes, so the newest log must win. */
  async #moveMajority(): Promise<void> {
    const site = this.#site
    const { chance } = this.#sim
    const moved = chance.shuffled(site.voters).slice((site.voters.length - 1) / 2)
    const older = chance.happens(0.5) ? moved.map((i) => site.mesh.snapshot(i)) : undefined
    const lagging = older === undefined ? this.#minority() : []
    site.crash(...lagging)
    await (older === undefined ? this.#write() : this.#checkHealed())
    const stopped = chance.happens(0.5) ? site.voters : [...new Set([...moved, ...lagging])]
    site.crash(...stopped)
    for (const [n, i] of moved.entries()) {
      const copy = older?.[n] ?? site.mesh.snapshot(i)
      site.disk(i).erase()
      site.disk(i).copyBack(copy)
    }
    for (const i of chance.shuffled(stopped)) {
      await site.mesh.advance(chance.between(0, 5_000))
      await site.restart(i)
    }
  }

  #minority(): number[] {
    const { voters } = this.#site
    return this.#sim.chance.shuffled(voters).slice(0, 1 + this.#sim.chance.below((voters.length - 1) / 2))
  }

  async #write(): Promise<void> {
    const { chance } = this.#sim
    const keys = Array.from({ length: 1 + chance.below(4) }, () => `key-${this.#sim.messages++}`)
    await Promise.all(keys.map((key) => this.#client.propose(key, key, WAIT)))
    this.#acknowledged.push(...keys)
    const lock = await this.#client.lock('door', WAIT)
    this.#sim.must(lock.token > this.#token, 'fencing tokens rise', { token: lock.token, before: this.#token })
    this.#token = lock.token
    await lock.release(WAIT)
    if (chance.happens(0.2)) await this.#client.snapshot(WAIT)
  }

  async #checkStrongRead(node: number, timeout: number): Promise<void> {
    const key = this.#acknowledged.at(-1)!
    const read = await this.#site.groups[node]!.read(key, { timeout }).catch(({ code }: MeshError) => code)
    const isRight = read === key || (read === 'ERR_NO_QUORUM' && timeout < WAIT.timeout)
    this.#sim.must(isRight, 'a strong read sees the latest acknowledged write', { node, key, read })
  }

  async #checkHealed(): Promise<void> {
    const { mesh, voters, groups } = this.#site
    await this.#write()
    const { commit } = this.#client.status()
    const isHealed = (i: number): boolean => {
      const { role, applied, recovery } = groups[i]!.status()
      return role !== 'client' && applied >= commit && recovery === undefined
    }
    const statuses = (): object => ({ statuses: groups.map((group) => group.status()) })
    await this.#sim.until(mesh, 'every voter catches up and votes', () => voters.every(isHealed), statuses, 90_000)
    for (const node of voters) {
      for (const key of this.#acknowledged) {
        const read = await groups[node]!.read(key, { consistency: 'eventual' })
        this.#sim.must(read === key, 'an acknowledged write stays', { node, key })
      }
    }
    // Lets the voters store that they have rejoined.
    await mesh.advance(500)
  }
}
