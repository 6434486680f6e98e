import type { MeshError } from '../../../../src/index.ts'
import type { Mesh } from '../../../../src/testing/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { Scenario } from '../types.ts'
import { type Item, type Role, Workload } from './workload.ts'

const ROLES = ['sender', 'receiver'] as const
const FAULTS = ['restore', 'restore', 'clone', 'flipBit', 'fillDisk', 'block', 'skewClock'] as const
const HOUR = 3_600_000

/**
 * Every accepted durable message, commit and publication arrives, or its loss is reported, whatever happens to the data
 * folders. The exception is an item whose only record was on a disk that the operator replaced.
 */
export const dataFaults: Scenario = {
  name: 'data-faults',
  async play(sim) {
    const mesh = await sim.mesh({ nodes: 2, disks: true, latency: [1, sim.chance.pick([3, 20])], timeout: 1_000 })
    const workload = new Workload(sim, mesh)
    const faults = new Faults(sim, mesh, workload)
    for (const role of ROLES) await mesh.run(workload.attach(role))
    for (let round = 0; round < 3; round++) {
      await faults.work()
      const [fault, role] = [sim.chance.pick(FAULTS), sim.chance.pick(ROLES)]
      sim.note(mesh, `${fault} ${role}`)
      sim.faults++
      await faults[fault](role)
    }
    await faults.work()
    await workload.check()
    await mesh.advance(300)
    await workload.check()
    const mistaken = workload.events.find(
      ({ node, event }) => event.kind === 'duplicate-identity' && !faults.cloned.has(node)
    )
    sim.must(mistaken === undefined, 'a restart is not taken for a clone', { mistaken })
  }
}

class Faults {
  readonly cloned = new Set<number>()
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #workload: Workload

  constructor(sim: SimulationRun, mesh: Mesh, workload: Workload) {
    this.#sim = sim
    this.#mesh = mesh
    this.#workload = workload
  }

  /** The pause often leaves items in flight for the next fault. */
  async work(): Promise<void> {
    this.#workload.send()
    await this.#mesh.advance(this.#sim.chance.pick([3, 15, 200]))
  }

  async restore(role: Role): Promise<void> {
    const { chance } = this.#sim
    const mesh = this.#mesh
    const i = this.#workload.nodes[role]
    const snapshot = mesh.snapshot(i)
    const takenAt = mesh.now
    const rollBack = this.#checkpoint(role)
    if (chance.happens(0.7)) await this.#restart(role)
    await this.work()
    mesh.restore(i, snapshot)
    rollBack()
    mesh.shiftClock(i, chance.pick([0, takenAt - mesh.now, -HOUR]))
    await this.#restart(role)
  }

  async clone(role: Role): Promise<void> {
    const mesh = this.#mesh
    const workload = this.#workload
    const original = workload.nodes[role]
    const rollBack = this.#checkpoint(role)
    const earlier = workload.items.length
    const earlierEvents = workload.events.length
    const copy = await mesh.clone(original)
    const both = [original, copy]
    for (const i of both) this.cloned.add(i)
    const attached = workload.attach(role, copy).then(() => workload.send(role === 'sender' ? copy : undefined))
    const attaching = this.#sim.watch(mesh, 'start the copy', attached)
    const running = (): number[] => both.filter((i) => mesh.nodes[i]!.state !== 'stopped')
    const told = (i: number): boolean =>
      workload.events.slice(earlierEvents).some(({ node, event }) => node === i && event.kind === 'duplicate-identity')
    await this.#sim.until(
      mesh,
      'one copy stops and both report it',
      () => running().length === 1 && both.every(told),
      () => ({ running: running(), told: both.map(told) }),
      30_000
    )
    const survivor = (workload.nodes[role] = running()[0]!)
    if (survivor === copy) await this.#sim.ended(mesh, [attaching], 'the surviving copy starts')
    mesh.crash(survivor === copy ? original : copy)
    // The stopped copy's disk is discarded.
    rollBack(({ id, from }) => role === 'sender' && from === survivor && id >= earlier)
  }

  async flipBit(role: Role): Promise<void> {
    const mesh = this.#mesh
    const i = this.#workload.nodes[role]
    if (this.#sim.chance.happens(0.5)) await mesh.run(mesh.nodes[i]!.stop({ drain: false }))
    mesh.crash(i)
    this.#sim.note(mesh, `damaged ${mesh.flipBit(i)}`)
    try {
      await this.#restart(role)
    } catch (error) {
      if ((error as MeshError).code !== 'ERR_CORRUPT') throw error
      const damage = await mesh.repair(i)
      this.#sim.must(damage.length > 0, 'repair reports the damage')
      const inLog = damage.every(({ file }) => file.startsWith('publications/'))
      for (const item of this.#workload.items) {
        if (inLog === (item.kind === 'publication')) item.mayBeLost = item.mayRepeat = true
      }
      await this.#restart(role)
    }
  }

  async fillDisk(role: Role): Promise<void> {
    const disk = this.#mesh.disk(this.#workload.nodes[role])
    // Preallocated space would hide a lower capacity for a long time.
    Object.assign(disk, this.#sim.chance.pick([{ capacity: 0 }, { writeFailure: 1 }, { syncFailure: 1 }]))
    await this.work()
    await this.#mesh.advance(this.#sim.chance.between(0, 1_000))
    Object.assign(disk, { capacity: Number.POSITIVE_INFINITY, writeFailure: 0, syncFailure: 0 })
  }

  async block(role: Role): Promise<void> {
    const { nodes } = this.#workload
    this.#mesh.block(nodes[role], nodes[role === 'sender' ? 'receiver' : 'sender'])
    await this.work()
    await this.#mesh.advance(this.#sim.chance.between(0, 2_000))
    this.#mesh.heal()
  }

  async skewClock(role: Role): Promise<void> {
    const { chance } = this.#sim
    this.#mesh.shiftClock(this.#workload.nodes[role], chance.between(-HOUR, HOUR))
    if (chance.happens(0.7)) await this.#restart(role)
  }

  async #restart(role: Role): Promise<void> {
    // A crash between a handler's return and its record repeats the handler, but not a commit.
    for (const item of this.#workload.items) {
      if (role === 'receiver' && item.kind === 'exactly-once' && !item.settled) item.mayRepeat = true
    }
    await this.#mesh.restart(this.#workload.nodes[role])
    await this.#mesh.run(this.#workload.attach(role))
  }

  /** Returns a function that marks the items affected by taking the role's disk back to this moment. */
  #checkpoint(role: Role): (isKept?: (item: Item) => boolean) => void {
    const { items } = this.#workload
    const before = items.map((item) => ({ ...item }))
    return (isKept) => {
      for (const item of items) {
        const then = before[item.id]
        if (then?.settled || isKept?.(item)) continue
        if (role === 'sender') {
          item.mayBeLost ||= !then?.accepted && !item.settled
          item.mayRepeat ||= then !== undefined
        } else if (item.kind === 'commit') item.mayBeLost = true
        else item.mayRepeat = true
      }
    }
  }
}
