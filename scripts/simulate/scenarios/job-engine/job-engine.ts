import type { Mesh } from '../../../../src/testing/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { Scenario } from '../types.ts'
import { createCluster, LARGE_BYTES, SENDER, WORKER_NODES } from './cluster.ts'
import { History } from './history.ts'
import { FAMILY_OF, hasEnded, type Path, type Worker } from './model.ts'
import { type JobTraits, Sender } from './sender.ts'
import { checkWaits } from './wait-checker.ts'
import { Workers } from './workers.ts'

const PATHS = Object.keys(FAMILY_OF) as Path[]
const EPISODES = [
  'deployment',
  'new-type',
  'late-handler',
  'scale-to-zero',
  'broken-worker',
  'crash',
  'poison',
  'postponements',
  'large-payloads',
  'outages',
  'rollback'
] as const
type Episode = (typeof EPISODES)[number]

const MAX_EPISODES = 2
const CHECK_INTERVAL_MS = 250
/** Above the longest time limit and the backlog of one slot. */
const SETTLE_TIMEOUT_MS = 600_000

/**
 * One sender submits jobs on every path to a pool of diskless workers that goes through deployments and faults. A job
 * fails only by its own fault or after a time limit (`failure-checker.ts`), never waits beside an idle worker that
 * could take it (`wait-checker.ts`), and repeats only where that is allowed (`run-checker.ts`).
 */
export const jobEngine: Scenario = {
  name: 'job-engine',
  async play(sim) {
    const { chance } = sim
    // Few paths and episodes per seed give each path a backlog of its own, and keep a violation easy to read.
    const paths = chance.shuffled(PATHS).slice(0, chance.pick([1, 2, 3, PATHS.length]))
    const episodes = chance.shuffled(EPISODES).slice(0, 1 + chance.below(MAX_EPISODES))
    await new Workload(sim, await createCluster(sim), paths, episodes).run()
  }
}

class Workload {
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #episodes: readonly Episode[]
  readonly #history: History
  readonly #workers: Workers
  readonly #sender: Sender
  /** The number of workers that the pool returns to. */
  readonly #size: number
  /** The release that new workers run. */
  #release = 1
  #healAt = Infinity

  constructor(sim: SimulationRun, mesh: Mesh, paths: readonly Path[], episodes: readonly Episode[]) {
    this.#sim = sim
    this.#mesh = mesh
    this.#episodes = episodes
    this.#size = sim.chance.pick([1, 2, 2, 3])
    this.#history = new History(sim, mesh, `${episodes.join(', ')} on ${paths.join(', ')}`)
    this.#workers = new Workers(sim, mesh, this.#history, [...new Set(paths.map((path) => FAMILY_OF[path]))])
    this.#sender = new Sender(sim, mesh, this.#history, paths)
  }

  async run(): Promise<void> {
    const { chance } = this.#sim
    await this.#mesh.run(this.#sender.start(1 + MAX_EPISODES))
    await this.#replenish()
    await this.#advance(2_000)
    for (const episode of this.#episodes) {
      this.#history.note(`episode: ${episode}`)
      this.#submit(chance.pick([2, 6, 12]))
      await this.#advance(chance.between(0, 1_000))
      if (chance.happens(0.1)) this.#beginOutage()
      await this.#play(episode)
      await this.#replenish()
      await this.#load(chance.between(0, 3_000), 3)
    }
    await this.#settle()
  }

  #play(episode: Episode): Promise<void> {
    const plays: Record<Episode, () => Promise<void>> = {
      deployment: () => this.#deployRepeatedly(),
      'new-type': () => this.#addType(),
      'late-handler': () => this.#deploy(this.#sim.chance.pick([300, 3_000])),
      'scale-to-zero': () => this.#scaleToZero(),
      'broken-worker': () => this.#addBrokenWorker(),
      crash: () => this.#crash(),
      poison: () => this.#poison(),
      postponements: () => this.#load(2_000, 8, { postponements: 5 }),
      'large-payloads': () => this.#load(3_000, 8, { bytes: LARGE_BYTES, duration: 2_000 }),
      outages: () => this.#outages(),
      rollback: () => this.#rollBack()
    }
    return plays[episode]()
  }

  /** A long job can be interrupted more often than it may be retried. */
  async #deployRepeatedly(): Promise<void> {
    const rounds = this.#sim.chance.pick([1, Math.ceil(4 / this.#size)])
    this.#submit(2, { duration: 12_000 })
    for (let round = 0; round < rounds; round++) await this.#deploy()
  }

  async #addType(): Promise<void> {
    this.#release++
    await this.#deploy()
  }

  /** Replaces the workers one by one. Each replacement starts before or after its predecessor stops. */
  async #deploy(lateBy = 0): Promise<void> {
    const { chance } = this.#sim
    const surge = chance.happens(0.5)
    const drain = chance.pick([200, 200, 25_000])
    for (const old of this.#workers.up) {
      if (!surge) await this.#stop([old], drain)
      await this.#workers.start({ release: this.#release, lateBy })
      await this.#load(chance.between(300, 2_000), 2)
      if (surge) await this.#stop([old], drain)
    }
  }

  async #scaleToZero(): Promise<void> {
    const { chance } = this.#sim
    await this.#stop(this.#workers.up, chance.pick([200, 25_000]))
    await this.#load(chance.happens(0.6) ? chance.between(1_000, 55_000) : chance.between(62_000, 100_000), 4)
  }

  async #addBrokenWorker(): Promise<void> {
    const broken = await this.#workers.start({ release: this.#release, broken: true })
    await this.#advance(1_500)
    this.#submit(10)
    await this.#load(this.#sim.chance.between(2_000, 8_000), 8)
    if (this.#sim.chance.happens(0.5)) await this.#stop([broken], 200)
  }

  async #crash(): Promise<void> {
    const { chance } = this.#sim
    if (this.#workers.up.length > 0) this.#workers.crash(chance.pick(this.#workers.up))
    await this.#load(chance.between(0, 8_000), 3)
  }

  async #poison(): Promise<void> {
    this.#submit(1, { poison: true })
    await this.#load(2_000, 3)
  }

  /** A long job can meet more outages than it may meet crashes. */
  async #outages(): Promise<void> {
    const { chance } = this.#sim
    const count = chance.pick([1, 1, 1, 4])
    this.#submit(1, { duration: count * 20_000 })
    for (let i = 0; i < count; i++) {
      await this.#advance(chance.between(500, i === 0 ? 2_000 : 8_000))
      this.#beginOutage(count === 1 ? 40_000 : 12_000)
      await this.#load(this.#healAt - this.#mesh.now, 2)
    }
  }

  /** The only worker of a new release is withdrawn, which leaves its backlog without a handler. */
  async #rollBack(): Promise<void> {
    const { chance } = this.#sim
    const canary = await this.#workers.start({ release: ++this.#release })
    await this.#advance(1_500)
    for (let i = 0; i < 6; i++) this.#sender.submit(this.#release)
    await this.#stop([canary], 200)
    await this.#load(chance.happens(0.05) ? 310_000 : chance.pick([5_000, 20_000, 65_000]), 2)
    await this.#deploy()
  }

  #beginOutage(longest = 40_000): void {
    if (this.#history.inOutage) return
    this.#sim.faults++
    this.#healAt = this.#mesh.now + this.#sim.chance.between(2_000, longest)
    this.#history.outageBegan()
    this.#mesh.partition([SENDER], WORKER_NODES)
  }

  async #stop(workers: readonly Worker[], drain: number): Promise<void> {
    for (const worker of workers) this.#workers.stop(worker, drain)
    // These jobs are on their way while the sender learns of the stop.
    this.#submit(1)
    const deadline = this.#mesh.now + drain + 30_000
    while (!workers.every(hasEnded)) {
      this.#history.must(this.#mesh.now < deadline, 'a stop ends soon after its drain timeout', undefined)
      await this.#advance(CHECK_INTERVAL_MS)
    }
  }

  /** Starts workers until the pool has its size, and a healthy worker of the current release. */
  async #replenish(): Promise<void> {
    const healthy = (): Worker[] => this.#workers.up.filter(({ broken }) => !broken)
    while (healthy().length < this.#size || !healthy().some(({ release }) => release === this.#release)) {
      await this.#workers.start({ release: this.#release })
    }
  }

  #submit(count: number, traits?: JobTraits): void {
    const { chance } = this.#sim
    for (let i = 0; i < count; i++) this.#sender.submit(1 + chance.below(this.#release), traits)
  }

  /** Submits `count` jobs at random times within the next `ms`. */
  async #load(ms: number, count: number, traits?: JobTraits): Promise<void> {
    const start = this.#mesh.now
    const times = Array.from({ length: count }, () => start + this.#sim.chance.between(0, ms)).sort((a, b) => a - b)
    for (const time of times) {
      await this.#advance(time - this.#mesh.now)
      this.#submit(1, traits)
    }
    await this.#advance(start + ms - this.#mesh.now)
  }

  async #settle(): Promise<void> {
    const deadline = this.#mesh.now + SETTLE_TIMEOUT_MS
    for (;;) {
      const open = this.#history.jobs.find(({ outcome }) => outcome === undefined)
      if (open === undefined) return
      this.#history.must(this.#mesh.now < deadline, 'every job ends', open)
      const exhausted = this.#history.workers.length + this.#size > WORKER_NODES.length
      this.#history.must(
        !exhausted,
        'a poison job is given up',
        this.#history.jobs.find(({ poison }) => poison)
      )
      await this.#replenish()
      await this.#advance(CHECK_INTERVAL_MS)
    }
  }

  async #advance(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= CHECK_INTERVAL_MS) {
      await this.#mesh.advance(Math.min(left, CHECK_INTERVAL_MS))
      // The node catches what a handler throws, so a violation inside a handler has to be raised here.
      if (this.#sim.violation !== undefined) throw this.#sim.violation
      for (const error of [...this.#workers.errors, ...this.#sender.errors]) throw error
      if (this.#history.inOutage && this.#mesh.now >= this.#healAt) {
        this.#mesh.heal()
        this.#history.outageEnded()
      }
      this.#history.sample()
      checkWaits(this.#history)
    }
  }
}
