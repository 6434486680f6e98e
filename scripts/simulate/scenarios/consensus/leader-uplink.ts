/** A handover for distance is undone if the successor's uplink delays commits. Other slow commits do not move the lead. */

import type { KeyValueGroup } from '../../../../src/index.ts'
import type { Mesh } from '../../../../src/testing/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { Scenario } from '../types.ts'

const WEAK = { up: 125_000, down: 12_500_000 }
const WRITE_EVERY_MS = 200
/** Above a far leader's commit with a lost packet, and far below the wait in a lasting backlog. */
const NO_BACKLOG_MS = 1_500
const LINK_FAULTS = ['weak leader', 'weak near voters', 'weak voters', 'predecessor gone'] as const
const OTHER_FAULTS = ['slow disks', 'busy leader', 'large value'] as const

export const leaderUplink: Scenario = {
  name: 'leader-uplink',
  async play(sim) {
    const { chance } = sim
    const voters = Array.from({ length: chance.pick([3, 3, 5]) }, (_, i) => i)
    const mesh = await sim.mesh({
      nodes: voters.length + 1,
      disks: true,
      latency: [0.2, 1],
      loss: chance.pick([0, 0, 0.002])
    })
    const run = new Run(sim, mesh, voters)
    await run.start()
    await mesh.advance(chance.pick([0, 5_000, 90_000]))
    if (chance.happens(0.7)) await run.congest(chance.pick(LINK_FAULTS))
    else await run.slowDown(chance.pick(OTHER_FAULTS))
  }
}

class Run {
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #voters: readonly number[]
  /** The voters that have returned the lead, once for each time. */
  readonly #returns: number[] = []
  #elected = { term: 0, leader: -1 }
  #far = -1
  #client!: KeyValueGroup

  constructor(sim: SimulationRun, mesh: Mesh, voters: readonly number[]) {
    this.#sim = sim
    this.#mesh = mesh
    this.#voters = voters
  }

  /** Ends with a leader that got the lead for distance. */
  async start(): Promise<void> {
    const sim = this.#sim
    const mesh = this.#mesh
    const voters = mesh.nodes.slice(0, -1).map(({ peerId }) => peerId.toString())
    for (const i of this.#voters) void this.#watch(i, voters)
    this.#client = (await mesh.run(Promise.all(mesh.nodes.map((node) => node.consensus('config', { voters }))))).at(-1)!
    await mesh.run(this.#client.propose('key', 0))
    this.#far = this.#elected.leader
    const delay = sim.chance.pick([25, 40, 80])
    mesh.setLink(this.#far, { latency: [delay, delay] })
    sim.faults++
    await sim.until(mesh, 'a far leader hands over', () => this.#elected.leader !== this.#far)
  }

  async congest(fault: (typeof LINK_FAULTS)[number]): Promise<void> {
    const sim = this.#sim
    const mesh = this.#mesh
    this.#note(fault)
    const { leader } = this.#elected
    const near = this.#voters.filter((i) => i !== this.#far)
    const weak = fault === 'weak near voters' ? near : fault === 'weak voters' ? this.#voters : [leader]
    for (const i of weak) mesh.setLink(i, { bandwidth: WEAK, ...(i === this.#far && { latency: [40, 40] }) })
    if (fault === 'predecessor gone') mesh.crash(this.#far)
    const followers = this.#voters.length - (fault === 'predecessor gone' ? 2 : 1)
    const bytes = Math.round((sim.chance.pick([1.3, 1.6, 2.5]) * WEAK.up * WRITE_EVERY_MS) / 1_000 / followers)
    const details = () => ({ fault, bytes, weak, returns: this.#returns, ...this.#elected })
    await this.#write(30_000, bytes)
    sim.must(this.#returns[0] === leader, 'a congested leader returns the lead', details())
    // The far leader tries the near voters in turn, after pauses of 30, 60 and 120 s.
    await this.#write(fault === 'weak near voters' && near.length > 2 ? 220_000 : 40_000, bytes)
    const slowest = await this.#write(15_000, bytes)
    const isOnce = this.#returns.every((i, at) => weak.includes(i) && this.#returns.indexOf(i) === at)
    sim.must(isOnce, 'only a weak voter returns the lead, once', details())
    if (fault === 'weak voters') return
    sim.must(!weak.includes(this.#elected.leader), 'the lead ends on a healthy voter', details())
    sim.must(slowest < NO_BACKLOG_MS, 'the backlog ends', { slowest, ...details() })
    if (fault === 'weak leader') sim.must(this.#elected.leader !== this.#far, 'a near voter leads again', details())
  }

  async slowDown(fault: (typeof OTHER_FAULTS)[number]): Promise<void> {
    const mesh = this.#mesh
    this.#note(fault)
    const { leader } = this.#elected
    if (fault === 'large value') {
      mesh.setLink(leader, { bandwidth: WEAK })
      await mesh.run(this.#client.propose('key', this.#value(600_000)))
      await this.#write(10_000, 100)
    } else if (fault === 'slow disks') {
      for (const i of this.#voters) mesh.disk(i).syncLatency = [300, 450]
      await this.#write(30_000, 20_000)
    } else {
      await this.#write(30_000, 20_000, async () => {
        mesh.pause(leader)
        await mesh.advance(this.#sim.chance.between(200, 400))
        mesh.resume(leader)
        await mesh.advance(0.01)
      })
    }
    this.#sim.must(this.#returns.length === 0, 'only lasting congestion returns the lead', { fault })
  }

  /** Writes at a fixed rate. Returns the longest time that a write took or has waited, which is infinite if it failed. */
  async #write(ms: number, bytes: number, pause = () => this.#mesh.advance(WRITE_EVERY_MS)): Promise<number> {
    const mesh = this.#mesh
    const writes: { from: number; until?: number }[] = []
    for (const end = mesh.now + ms; mesh.now < end; this.#sim.messages++) {
      const write: (typeof writes)[number] = { from: mesh.now }
      writes.push(write)
      this.#client.propose('key', this.#value(bytes)).then(
        () => (write.until = mesh.now),
        () => (write.until = Number.POSITIVE_INFINITY)
      )
      await pause()
    }
    return Math.max(...writes.map(({ from, until = mesh.now }) => until - from))
  }

  /** Compression must not shrink it. */
  #value(bytes: number): Uint8Array {
    return new Uint8Array(bytes).map(() => this.#sim.chance.below(256))
  }

  #note(fault: string): void {
    this.#sim.tallied.push(fault)
    this.#sim.note(this.#mesh, fault)
    this.#sim.faults++
  }

  async #watch(voter: number, peers: readonly string[]): Promise<void> {
    for await (const event of this.#mesh.nodes[voter]!.events()) {
      if (event.kind !== 'consensus-leader' || event.group !== 'config') continue
      const { term, leader, reason } = event
      this.#sim.note(this.#mesh, `${voter}: ${peers.indexOf(leader)} leads term ${term} ${reason ?? ''}`)
      if (reason === 'congestion') this.#returns.push(voter)
      if (term > this.#elected.term) this.#elected = { term, leader: peers.indexOf(leader) }
    }
  }
}
