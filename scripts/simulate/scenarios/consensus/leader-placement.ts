/** The lead leaves a far voter, and nothing else moves it: not jitter, a busy CPU, or a path that is long for all. */

import type { Agent, KeyValueGroup } from '../../../../src/index.ts'
import type { Mesh } from '../../../../src/testing/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { Scenario } from '../types.ts'

const GROUPS = ['control-plane', 'jobs', 'topics', 'config']
const HANDOVER_MS = 25_000
/** Three times this outlasts the window of the round-trip filter, which hides shorter noise. */
const NOISE_MS = 50_000

export const leaderPlacement: Scenario = {
  name: 'leader-placement',
  async play(sim) {
    const { chance } = sim
    const voters = Array.from({ length: chance.pick([3, 3, 5]) }, (_, i) => i)
    const nearest = chance.pick([0.1, 1, 8])
    const mesh = await sim.mesh({
      nodes: voters.length + 1,
      disks: true,
      controlPlane: { voters },
      latency: [nearest, nearest + chance.pick([0.2, 4])],
      loss: chance.pick([0, 0, 0.002])
    })
    const run = new Run(sim, mesh, voters)
    await run.start()
    if (chance.happens(0.8)) await run.noise()
    const far = await run.moveLeaderAway()
    if (chance.happens(0.4)) await run.choose(far)
    await run.audit()
  }
}

class Run {
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #voters: readonly number[]
  /** The latest election of each group. */
  readonly #leaders = new Map<string, { term: number; leader: number }>()
  /** The groups whose leader has handed over for distance, once for each handover. */
  readonly #handovers: string[] = []
  /** The calls of each job's handler. */
  readonly #calls = new Map<string, number>()
  #config!: KeyValueGroup
  #front!: Agent
  #isLoaded = true
  #load: Promise<unknown> = Promise.resolve()

  constructor(sim: SimulationRun, mesh: Mesh, voters: readonly number[]) {
    this.#sim = sim
    this.#mesh = mesh
    this.#voters = voters
  }

  async start(): Promise<void> {
    const sim = this.#sim
    const mesh = this.#mesh
    const peers = mesh.nodes.map(({ peerId }) => peerId.toString())
    for (const i of this.#voters) void this.#watch(i, peers)
    const voters = peers.slice(0, -1)
    this.#config = (await mesh.run(Promise.all(mesh.nodes.map((node) => node.consensus('config', { voters }))))).at(-1)!
    const work = async ({ id }: { id: string }): Promise<void> => {
      this.#calls.set(id, this.#calls.get(id)! + 1)
      await mesh.sleep(sim.chance.pick([10, 500, 4_000]))
    }
    for (const node of mesh.nodes.slice(-2)) {
      const worker = await mesh.run(node.agent('worker'))
      worker.receive('work', work, { concurrency: 16 })
    }
    this.#front = await mesh.run(mesh.nodes.at(-1)!.agent('front'))
    await sim.until(mesh, 'every group elects a leader', () => GROUPS.every((group) => this.#leaders.has(group)))
    await mesh.run(this.#submit())
    if (sim.chance.happens(0.5)) this.#load = this.#keepBusy()
  }

  /** Disturbs the measurements while all voters stay equally distant. */
  async noise(): Promise<void> {
    const sim = this.#sim
    const mesh = this.#mesh
    const { chance } = sim
    const kind = chance.pick(['jitter', 'spikes', 'busy leader', 'all far'] as const)
    sim.tallied.push(kind)
    sim.note(mesh, kind)
    sim.faults++
    const end = mesh.now + chance.pick([1, 3]) * NOISE_MS
    const spread = chance.pick([5, 30, 80])
    if (kind === 'jitter') for (const i of this.#voters) mesh.setLink(i, { latency: [0, spread] })
    if (kind === 'all far') for (const i of this.#voters) mesh.setLink(i, { latency: [40, 40 + spread] })
    const stall = chance.pick([30, 100, 250])
    while (mesh.now < end) {
      if (kind === 'spikes') await this.#spike(this.#leaderOf(chance.pick(GROUPS)))
      else if (kind === 'busy leader') await this.#stall(this.#leaderOf('jobs'), stall)
      else await mesh.advance(1_000)
    }
    for (const i of this.#voters) mesh.setLink(i, {})
    await mesh.advance(3_000)
    sim.must(this.#handovers.length === 0, 'noise does not move the lead', { kind, handovers: this.#handovers })
  }

  async #spike(voter: number): Promise<void> {
    const { chance } = this.#sim
    this.#mesh.setLink(voter, { latency: [80, 80] })
    await this.#mesh.advance(chance.between(500, 8_000))
    this.#mesh.setLink(voter, {})
    await this.#mesh.advance(chance.between(3_000, 6_000))
  }

  /** One iteration of a saturated event loop. No reply can return within it, so it delays every ping. */
  async #stall(voter: number, ms: number): Promise<void> {
    this.#mesh.pause(voter)
    await this.#mesh.advance(ms * this.#sim.chance.between(0.95, 1.05))
    this.#mesh.resume(voter)
    await this.#mesh.advance(0.01)
  }

  /** Returns the voter that is now far. Among five voters, a follower may be far too. */
  async moveLeaderAway(): Promise<number> {
    const sim = this.#sim
    const mesh = this.#mesh
    const { chance } = sim
    const leader = this.#leaderOf(chance.pick(GROUPS))
    const far = [leader]
    if (this.#voters.length === 5 && chance.happens(0.5)) far.push((leader + 1 + chance.below(4)) % 5)
    const delay = chance.pick([50, 80, 150])
    for (const i of far) mesh.setLink(i, { latency: [delay, delay * chance.pick([1, 1.2, 1.6])] })
    sim.note(mesh, `far: ${far}`)
    sim.faults += 2
    const ledFromAfar = (): string[] => GROUPS.filter((group) => far.includes(this.#leaderOf(group)))
    const expected = ledFromAfar().sort()
    const since = mesh.now
    const details = () => ({ far, delay, groups: ledFromAfar() })
    await sim.until(mesh, 'a far leader hands over', () => ledFromAfar().length === 0, details, HANDOVER_MS)
    sim.tallied.push(`handover within ${Math.ceil((mesh.now - since) / 2_000) * 2} s`)
    await mesh.advance(15_000)
    const handovers = this.#handovers.toSorted()
    sim.must(`${handovers}` === `${expected}`, 'only a far leader hands over, once', { handovers, expected })
    return leader
  }

  async choose(far: number): Promise<void> {
    const mesh = this.#mesh
    await mesh.run(this.#config.transferLeadership(mesh.nodes[far]!.peerId))
    await mesh.advance(HANDOVER_MS + 15_000)
    this.#sim.must(this.#leaderOf('config') === far, "an operator's choice holds")
  }

  async audit(): Promise<void> {
    const mesh = this.#mesh
    this.#isLoaded = false
    await mesh.run(this.#load)
    const { jobs } = mesh.nodes.at(-1)!
    await mesh.run(Promise.all(Array.from(this.#calls.keys(), (id) => jobs.result('worker', id))))
    const repeated = [...this.#calls].filter(([, calls]) => calls !== 1)
    this.#sim.must(repeated.length === 0, 'a handover repeats no job', { repeated })
  }

  async #keepBusy(): Promise<void> {
    while (this.#isLoaded) {
      await Promise.all([this.#submit(), this.#config.propose('time', this.#mesh.now)])
      await this.#mesh.sleep(this.#sim.chance.between(0, 1_500))
    }
  }

  async #submit(): Promise<void> {
    const id = `job-${this.#sim.messages++}`
    this.#calls.set(id, 0)
    await this.#front.send('worker', { id }, { id, type: 'work', durable: 'replicated' })
  }

  #leaderOf(group: string): number {
    return this.#leaders.get(group)!.leader
  }

  async #watch(voter: number, peers: readonly string[]): Promise<void> {
    for await (const event of this.#mesh.nodes[voter]!.events()) {
      if (event.kind !== 'consensus-leader') continue
      const { group, term, leader, reason } = event
      if (reason === 'distance') this.#handovers.push(group)
      if (term > (this.#leaders.get(group)?.term ?? 0))
        this.#leaders.set(group, { term, leader: peers.indexOf(leader) })
    }
  }
}
