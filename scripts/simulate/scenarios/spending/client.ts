/**
 * Sends and cancels the jobs, and then checks what needs a calm mesh. A rate has the same figures as the records. A tenant
 * whose calls all fail adds less than a second to the starts of the others. An outage for many tenants makes only a few
 * calls a second, and fails no job.
 */

import type { JobRecord, SendOptions } from '../../../../src/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { RETRANSMISSION_MS } from '../job-limits/checker.ts'
import type { Cluster } from '../job-limits/cluster.ts'
import type { Workload } from '../job-limits/nemesis.ts'
import { checkFamily, sum } from './checker.ts'
import { AGENT, type Family, planFamily, type Round, type Style, TENANTS } from './plan.ts'
import type { Provider } from './provider.ts'
import { RETRIES } from './worker.ts'

/** A call outlasts every fault, so its outcome is known. */
const PATIENT = { timeout: 100_000 }
const FAILING_JOBS = 60
const OUTAGE_TENANTS = 60
/** The time in which a pool notices an outage, and the time for which its calls are then counted. */
const ONSET_MS = 1_500
const OBSERVED_MS = 2_000
const MAX_CALLS_PER_SECOND = 3

export class Client implements Workload {
  sent = 0
  readonly #sim: SimulationRun
  readonly #cluster: Cluster
  readonly #provider: Provider
  readonly #families: Promise<{ family: Family; period: [number, number] }>[] = []

  constructor(sim: SimulationRun, cluster: Cluster, provider: Provider) {
    this.#sim = sim
    this.#cluster = cluster
    this.#provider = provider
  }

  /** The limit is never reached. It only counts. */
  async declareLimits(): Promise<void> {
    const options = { rate: 1e9, per: 86_400_000, ...PATIENT }
    await this.#cluster.client.jobs.limit({ agent: AGENT, resource: 'tokens', tenant: '*' }, options)
  }

  sendBatch(name: string): void {
    for (let i = 0; i < 4; i++) this.#start(planFamily(this.#sim.chance, `${name}-${i}`))
  }

  sendLongJobs(name: string, ms: number): void {
    this.#start(planFamily(this.#sim.chance, name, ms))
  }

  async finish(): Promise<void> {
    const cluster = this.#cluster
    await cluster.run(Promise.all(this.#families))
    await cluster.run(cluster.announced)
    await cluster.wait(2 * RETRANSMISSION_MS)
    this.sendBatch('calm')
    const families = await cluster.run(Promise.all(this.#families))
    const list = (): Promise<JobRecord[]> => Array.fromAsync(cluster.client.jobs.list({ ...PATIENT, agent: AGENT }))
    // The children of a failed job go on, and so do aborted calls.
    await cluster.until('every job finishes', async () => (await cluster.run(list())).every((job) => job.finishedAt))
    const lastEnd = Math.max(0, ...this.#provider.ledger.map(({ at, plan }) => at + plan.ms))
    await cluster.wait(Math.max(0, lastEnd - cluster.now) + 600)
    const records = await cluster.run(list())
    for (const { family, period } of families) {
      const calls = this.#provider.ledger.filter(({ root }) => root === family.id)
      checkFamily(this.#sim, family, records.find(({ id }) => id === family.id)!, calls, cluster.history.faults, period)
    }
    await this.#checkRate(records)
    this.#provider.failureRate = 0
    await (this.#sim.chance.happens(0.6) ? this.#checkFailingTenant() : this.#checkOutage())
  }

  async #checkRate(records: readonly JobRecord[]): Promise<void> {
    const [limit] = await this.#cluster.run(this.#cluster.client.jobs.limits(PATIENT))
    for (const tenant of TENANTS) {
      const usage = sum(records.filter((job) => job.tenant === tenant).map((job) => job.usage?.['tokens'] ?? 0))
      const used = limit!.tenants.find((one) => one.tenant === tenant)?.used ?? 0
      this.#sim.must(used === usage, 'a rate and the records count the same', { tenant, used, usage })
    }
  }

  async #checkFailingTenant(): Promise<void> {
    const { chance } = this.#sim
    const cluster = this.#cluster
    const style = chance.pick<Style>(['estimated', 'reported', 'generate'])
    this.#provider.isDown = (tenant) => tenant === 'down'
    await cluster.run(
      Promise.all(Array.from({ length: FAILING_JOBS }, (_, i) => this.#sendCall(`down-${i}`, 'down', style)))
    )
    for (let i = 0; i < 6; i++) {
      const [id, sentAt] = [`other-${i}`, cluster.now]
      const call = () => this.#provider.ledger.find(({ root }) => root === id)
      await cluster.run(this.#sendCall(id, chance.pick(['up', id]), style))
      await cluster.until('the job of another tenant starts', async () => call() !== undefined)
      const ms = call()!.at - sentAt
      this.#sim.must(ms < 1_000, "a failing tenant adds less than a second to the others' starts", { id, ms })
      await cluster.wait(chance.between(0, 600))
    }
  }

  async #checkOutage(): Promise<void> {
    const cluster = this.#cluster
    const { ledger } = this.#provider
    const style = this.#sim.chance.pick<Style>(['estimated', 'reported'])
    const ids = Array.from({ length: OUTAGE_TENANTS }, (_, i) => `outage-${i}`)
    this.#provider.isDown = () => true
    await cluster.run(Promise.all(ids.map((id) => this.#sendCall(id, id, style))))
    await cluster.wait(ONSET_MS)
    const before = ledger.length
    await cluster.wait(OBSERVED_MS)
    const perSecond = (1_000 * (ledger.length - before)) / OBSERVED_MS
    this.#sim.must(perSecond <= MAX_CALLS_PER_SECOND, 'an outage makes only a few calls a second', { perSecond })
    this.#provider.isDown = () => false
    const results = await cluster.run(Promise.allSettled(ids.map((id) => cluster.client.jobs.result(AGENT, id))))
    const failed = ids.filter((_, i) => results[i]!.status === 'rejected')
    this.#sim.must(failed.length === 0, 'an outage fails no job', { failed })
  }

  #start(family: Family): void {
    const done = this.#complete(family)
    // `finish` reports the error.
    done.catch(() => {})
    this.#families.push(done)
  }

  async #complete(family: Family): Promise<{ family: Family; period: [number, number] }> {
    const { id, tenant, budget, rounds, cancelAfter } = family
    const cluster = this.#cluster
    const { jobs } = cluster.client
    const sentAt = cluster.now
    cluster.note(JSON.stringify(family))
    await this.#send(id, rounds, { tenant, budget: { tokens: budget } })
    if (cancelAfter !== undefined) {
      await cluster.world.sleep(cancelAfter)
      cluster.note(`${id} is cancelled`)
      await jobs.cancel(AGENT, id, PATIENT)
    }
    await jobs.result(AGENT, id).catch(() => {})
    return { family, period: [sentAt, cluster.now] }
  }

  #sendCall(id: string, tenant: string, style: Style): Promise<unknown> {
    return this.#send(id, [{ calls: [{ style, price: 100, estimate: 100, ms: 20 }] }], { tenant })
  }

  #send(id: string, rounds: readonly Round[], terms: SendOptions): Promise<unknown> {
    const options = { id, type: 'plain', ...terms, ...RETRIES, ...PATIENT, durable: 'replicated', to: 'one' } as const
    this.sent++
    return this.#cluster.client.front.send(AGENT, { root: id, rounds }, options)
  }
}
