/** Carries out the episodes of a plan. */

import type { SeededRandom } from '../../seeded-random.ts'
import type { Cluster } from './cluster.ts'
import type { Episode, Plan } from './plan.ts'
import type { Process } from './process.ts'
import type { Workload } from './workload.ts'

const SCRIPT_SHARE = 0.12
/** More than the default retention of a log, which is 7 days. */
const MAX_STEP_MS = 30 * 24 * 3_600_000

export class Operator {
  faults = 0
  readonly #chance: SeededRandom
  readonly #plan: Plan
  readonly #cluster: Cluster
  readonly #workload: Workload

  constructor(chance: SeededRandom, plan: Plan, cluster: Cluster, workload: Workload) {
    this.#chance = chance
    this.#plan = plan
    this.#cluster = cluster
    this.#workload = workload
  }

  async run(): Promise<void> {
    await this.#startAll()
    for (const episode of this.#plan.episodes) {
      await this.#pause(2_000, 8_000)
      if (episode.kind === 'sleep') await this.#sleep(episode)
      else if (episode.kind === 'turns') await this.#turns(episode)
      else if (episode.kind === 'deploy') await this.#deploy()
      else if (episode.kind === 'crash') await this.#crashSome()
      else if (episode.kind === 'full-disk') await this.#fillDisk()
      else if (episode.kind === 'clock-step') await this.#stepClock()
      else await this.#coldStart()
    }
  }

  async #crashSome(): Promise<void> {
    const all = this.#chance.shuffled(this.#cluster.active)
    const restarts = all.slice(0, this.#chance.pick([1, 1, 2, all.length])).map(async (process) => {
      await this.#crash(process)
      await this.#pause(100, 20_000)
      await this.#start(process.host)
    })
    await Promise.all(restarts)
  }

  async #crash(process: Process): Promise<void> {
    this.faults++
    await this.#workload.burst(process)
    this.#cluster.crash(process, this.#chance.happens(0.4))
  }

  /** The process outlasts the full disk, stops or crashes. The next one finds space. */
  async #fillDisk(): Promise<void> {
    const process = this.#chance.pick(this.#cluster.active.filter(({ hasDisk }) => hasDisk))
    const end = this.#chance.pick(['none', 'none', 'stop', 'crash'] as const)
    this.faults++
    const free = this.#cluster.fillDisk(process)
    await this.#workload.burst(process)
    await this.#pause(500, 15_000)
    if (end !== 'none') await (end === 'stop' ? this.#stop(process) : this.#crash(process))
    free()
    // A running node retries its writes once a second.
    await (end === 'none' ? this.#pause(1_500, 3_000) : this.#start(process.host))
  }

  /** A host's clock is wrong for a while, possibly during a deployment, and is then corrected. */
  async #stepClock(): Promise<void> {
    const chance = this.#chance
    const process = chance.pick(this.#cluster.active)
    const ms = Math.round(chance.magnitude(1_000, MAX_STEP_MS)) * chance.pick([-1, 1])
    this.faults++
    this.#cluster.stepClock(process, ms)
    await this.#workload.burst(process)
    await this.#pause(1_000, 8_000)
    if (chance.happens(0.5)) await this.#deploy()
    this.#cluster.stepClock(process, -ms)
  }

  async #startAll(): Promise<void> {
    const spread = this.#chance.pick([10, 2_000, 12_000])
    await Promise.all(
      this.#plan.hosts.map(async (_, host) => {
        await this.#cluster.world.sleep(this.#chance.between(0, spread))
        await this.#start(host)
      })
    )
  }

  async #coldStart(): Promise<void> {
    const spread = this.#chance.pick([10, 3_000])
    await Promise.all(this.#cluster.active.map((process) => this.#pause(1, spread).then(() => this.#stop(process))))
    await this.#startAll()
  }

  /** Replaces some or all of the awake processes. A data folder serves one process, so its host always stops first. */
  async #deploy(): Promise<void> {
    const chance = this.#chance
    const all = chance.shuffled(this.#cluster.active)
    for (const old of chance.happens(0.5) ? all : all.slice(0, 1 + chance.below(2))) {
      const steps = [() => this.#stop(old), () => this.#start(old.host)]
      for (const step of old.hasDisk || chance.happens(0.4) ? steps : steps.reverse()) {
        await step()
        await this.#pause(50, 6_000)
      }
    }
  }

  async #sleep({ hosts, ms, deploys }: Episode & { kind: 'sleep' }): Promise<void> {
    const sleepers = this.#cluster.active.filter(({ host }) => hosts.includes(host))
    await Promise.all(sleepers.map((process) => this.#workload.burst(process)))
    const wakings = sleepers.map(async (process) => {
      const wake = this.#suspend(process)
      await this.#cluster.world.sleep(ms * this.#chance.between(0.9, 1))
      await wake()
    })
    await Promise.all([...wakings, deploys && this.#pause(100, Math.min(ms, 30_000)).then(() => this.#deploy())])
  }

  /** Returns the call that wakes the process. */
  #suspend(process: Process): () => Promise<void> {
    this.faults++
    const wake = this.#cluster.suspend(process, this.#chance.happens(0.5))
    return () => {
      wake()
      return this.#workload.woken(process)
    }
  }

  async #turns({ first, second }: Episode & { kind: 'turns' }): Promise<void> {
    const firstReturns = await this.#leave([first])
    await this.#pause(1_000, 6_000)
    await Promise.all(this.#cluster.active.map((process) => this.#workload.burst(process)))
    await this.#pause(2_000, 8_000)
    const secondReturn = await this.#leave(second)
    await this.#pause(2_000, 15_000)
    await firstReturns()
    await this.#pause(2_000, 20_000)
    await secondReturn()
  }

  /** The hosts all sleep or all stop. A stopped one may run once more, as a relay. Resolves with the call that brings them back. */
  async #leave(hosts: readonly number[]): Promise<() => Promise<unknown>> {
    const processes = this.#cluster.active.filter(({ host }) => hosts.includes(host))
    if (this.#chance.happens(0.4)) {
      const wakes = processes.map((process) => this.#suspend(process))
      return () => Promise.all(wakes.map((wake) => wake()))
    }
    await Promise.all(processes.map((process) => this.#stop(process)))
    if (this.#chance.happens(0.4)) await Promise.all(hosts.map((host) => this.#runBriefly(host, true, 1_000)))
    return () => Promise.all(hosts.map((host) => this.#start(host)))
  }

  /** Some processes are short scripts, which make their calls and stop before the lasting process starts. */
  async #start(host: number): Promise<void> {
    const isRelay = host === this.#plan.relay
    while (this.#chance.happens(SCRIPT_SHARE)) await this.#runBriefly(host, isRelay, 10)
    await this.#launch(host, isRelay)
  }

  async #runBriefly(host: number, isRelay: boolean, leastMs: number): Promise<void> {
    const process = await this.#launch(host, isRelay)
    await this.#pause(leastMs, 3_000)
    await this.#stop(process)
  }

  async #launch(host: number, isRelay: boolean): Promise<Process> {
    this.faults++
    const process = await this.#cluster.start(host)
    this.#workload.launch(process, isRelay)
    return process
  }

  async #stop(process: Process): Promise<void> {
    this.faults++
    await this.#workload.burst(process)
    this.#workload.stopping(process)
    await this.#cluster.stop(process)
  }

  #pause(least: number, most: number): Promise<void> {
    return this.#cluster.world.sleep(this.#chance.magnitude(least, most))
  }
}
