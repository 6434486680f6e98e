/** The cluster of the `replicated-jobs` scenario: production nodes on simulated disks, network and time. */

import { JOBS_GROUP } from '../../../../protocols/replicated-jobs/constants.ts'
import type { HostSlot } from '../../../../src/testing/world.ts'
import { SeededRandom } from '../../seeded-random.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { type RunningHost, SimulatedHosts } from '../paged-groups/simulated-hosts.ts'
import { Client } from './client.ts'
import { type Cluster, hasDisk, SUBMITTER } from './cluster.ts'
import { type Environment, type HistoryEntry, nextJobNumber } from './history.ts'
import type { JobPlan } from './plan.ts'
import { startBrokenWorker, Worker } from './worker.ts'

const CALL_TIMEOUT_MS = 4_000
const LOAD = { maxBytes: 600, interval: 200 }
/** More than twice what the checked jobs take. */
const FINISHED_BYTES = 3 * 2 ** 20
const HEAVY = { parts: 2, bytes: 24_000, interval: 150 }

interface Applications {
  client?: Client
  worker?: Worker
}

export class SimulatedCluster extends SimulatedHosts<Applications> implements Cluster {
  readonly #sim: SimulationRun
  readonly #history: HistoryEntry[] = []
  readonly #hasBrokenWorker: boolean
  readonly #isCrowded: boolean
  #isLoaded = false

  /** With `isCrowded`, another agent keeps exceeding the limit of the finished jobs. */
  constructor(sim: SimulationRun, isCrowded: boolean) {
    const hasBrokenWorker = sim.chance.happens(0.5)
    super(sim, { group: JOBS_GROUP, hasDisk, ...(isCrowded && { limits: { finishedJobBytes: FINISHED_BYTES } }) })
    this.#isCrowded = isCrowded
    this.#sim = sim
    this.#hasBrokenWorker = hasBrokenWorker
  }

  history(): readonly HistoryEntry[] {
    return this.#history
  }

  async setLoad(on: boolean): Promise<void> {
    this.#isLoaded = on
    if (on) this.#load(this.#client)
    else await this.run(this.#client.stopLoad())
  }

  submit(plan: JobPlan): Promise<boolean> {
    return this.run(this.#client.submit(plan))
  }

  read(plans: readonly JobPlan[]): Promise<JobPlan[]> {
    return this.run(this.#client.unfinished(plans))
  }

  async audit(plans: readonly JobPlan[]): Promise<void> {
    await this.run(this.#client.watchAll(plans))
    for (const { worker } of this.running.values()) if (worker !== undefined) await this.run(worker.count())
  }

  protected async launch(host: number, running: RunningHost<Applications>): Promise<void> {
    const { node, name, slot } = running
    const environment = this.#environmentOf(host, name, slot)
    if (host !== SUBMITTER) {
      running.worker = await Worker.start(node, environment)
      return
    }
    if (this.#hasBrokenWorker) await startBrokenWorker(node)
    if (this.#isCrowded) await this.#startHeavyAgent(running)
    running.client = await Client.start(node, environment, CALL_TIMEOUT_MS)
    if (this.#isLoaded) this.#load(running.client)
  }

  async #startHeavyAgent({ node, slot }: RunningHost<Applications>): Promise<void> {
    const part = new Uint8Array(HEAVY.bytes)
    const agent = await node.agent('heavy', {
      receive: (_, ctx) => {
        for (let i = 0; i < HEAVY.parts; i++) ctx.progress(part)
        return part
      }
    })
    const submit = async (): Promise<void> => {
      if (this.#isLoaded) await agent.send('heavy', part, { durable: 'replicated' }).catch(() => {})
      slot.clock.after(HEAVY.interval, () => void submit())
    }
    void submit()
  }

  #load(client: Client): void {
    void client.startLoad({ ...LOAD, seed: this.#sim.seed, first: nextJobNumber(this.#history) })
  }

  #environmentOf(host: number, name: string, { clock }: HostSlot): Environment {
    return {
      name,
      chance: new SeededRandom(`${this.#sim.seed}/${name}`),
      sleep: (ms) => new Promise((resolve) => clock.after(ms, resolve)),
      record: (id, event) => {
        this.#history.push({ ...event, id, host: hasDisk(host) ? `host-${host}` : name, at: this.world.time.now })
        this.note(`${name} ${id} ${JSON.stringify(event)}`)
      }
    }
  }

  get #client(): Client {
    return this.running.get(SUBMITTER)!.client!
  }
}
