// The disturbances. Each begins when the mock holds streams of the workers, so it always hits calls in flight.
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Agent, JobRecord, Node } from 'phoenix-mesh'
import { approve, follow, inbox, submit } from '../client.ts'
import type { Cluster, Service } from './cluster.ts'
import type { Call, Provider } from './provider.ts'

const OUTAGE_MS = 120_000
const FLOOD_JOBS = 60
const PREVIOUS = join(import.meta.dirname, 'previous')
const CURRENT = join(import.meta.dirname, '..')

type Disturbance = 'restart' | 'change' | 'flood' | 'crash' | 'outage'

/** What the drill has observed. A report's id is also its topic. */
export interface Evidence {
  ledger: Call[]
  jobs: JobRecord[]
  /** The last text that each job's follower has shown, by the job's id. */
  shown: Record<string, string>
  /** The calls that were in flight at each disturbance. */
  hit: Record<Disturbance, Call[]>
  outage: { from: number; to: number }
  /** The number of requests to each gateway. */
  balanced: number[]
  /** The exit code or signal of each process that has ended. */
  exits: Record<string, number | string | null>
}

export class Drill {
  #cluster: Cluster
  #provider: Provider
  #node: Node
  #front: Agent
  #workers: Service[] = []
  #generation = 0
  #unapproved: string[] = []
  #followers = new Map<string, Promise<void>>()
  #shown: Evidence['shown'] = {}
  #hit: Evidence['hit'] = { restart: [], change: [], flood: [], crash: [], outage: [] }

  constructor(cluster: Cluster, provider: Provider, node: Node, front: Agent) {
    this.#cluster = cluster
    this.#provider = provider
    this.#node = node
    this.#front = front
  }

  async run(log: (line: string) => void): Promise<Evidence> {
    await this.#startWorkers(PREVIOUS)
    log('A deployment restarts both workers.')
    await this.#deploy('restart', PREVIOUS)
    log('A deployment changes both handlers.')
    await this.#deploy('change', CURRENT)
    log(`One tenant submits ${FLOOD_JOBS} jobs, and then another submits one.`)
    await this.#flood()
    log('Both workers are killed.')
    await this.#crash()
    log(`Both providers are down for ${OUTAGE_MS / 1000} s.`)
    const outage = await this.#outage()

    await this.#followReaders()
    await Promise.all(this.#followers.values())
    const { balanced, services } = this.#cluster
    const jobs = await Array.fromAsync(this.#node.jobs.list(), ({ agent, id }) =>
      this.#node.jobs.get(agent, id, { data: true })
    )
    const exits = Object.fromEntries(services.map(({ name, child }) => [name, child.exitCode ?? child.signalCode]))
    const { ledger } = this.#provider
    return {
      ledger,
      jobs: jobs.filter((job) => job !== undefined),
      shown: this.#shown,
      hit: this.#hit,
      outage,
      balanced,
      exits
    }
  }

  async #deploy(name: Disturbance, source: string): Promise<void> {
    await this.#holdJobs(name, 'Sources')
    const old = this.#workers
    await this.#startWorkers(source)
    for (const { child } of old) child.kill('SIGTERM')
    await Promise.all(old.map((worker) => this.#cluster.printed(worker, /stopping/i)))
    this.#provider.release()
    await Promise.all(old.map(({ exited }) => exited))
    await this.#approveAll()
  }

  async #flood(): Promise<void> {
    this.#provider.hold(() => true)
    await Promise.all(Array.from({ length: FLOOD_JOBS }, (_, index) => this.#submit('acme', `flood-${index}`)))
    await this.#cluster.until('the flood to reach its limit', () => this.#provider.held.length >= 4)
    this.#hit.flood = this.#provider.held
    await this.#submit('globex', 'quiet')
    this.#provider.release()
    await this.#approveAll()
  }

  async #crash(): Promise<void> {
    await this.#holdJobs('crash', 'Notes')
    for (const { child } of this.#workers) child.kill('SIGKILL')
    await this.#cluster.until('the connections to close', () => this.#provider.held.length === 0)
    this.#provider.release()
    await this.#startWorkers(CURRENT)
    await this.#approveAll()
  }

  async #outage(): Promise<Evidence['outage']> {
    await this.#holdJobs('outage', 'Notes')
    const from = Date.now()
    this.#provider.isDown = true
    this.#provider.release()
    await this.#submit('globex', 'outage-new')
    await sleep(OUTAGE_MS)
    this.#provider.isDown = false
    const to = Date.now()
    await this.#approveAll()
    return { from, to }
  }

  /**
   * Brings one job to its approval, three to the middle of their reports, and the four readers of two more to the middle
   * of `readerTask`. Every earlier call is then stored, and nothing moves until the mock releases the streams.
   */
  async #holdJobs(name: Disturbance, readerTask: string): Promise<void> {
    await this.#submit('initech', `${name}-waiting`)
    await this.#drafted()
    this.#provider.hold(({ task, subject }) => task === (subject.includes('writing') ? 'Report' : readerTask))
    for (const index of [1, 2, 3]) await this.#submit('acme', `${name}-writing-${index}`)
    for (const index of [1, 2]) await this.#submit('globex', `${name}-reading-${index}`)
    await this.#cluster.until('seven held streams', () => this.#provider.held.length === 7)
    this.#hit[name] = this.#provider.held
    await this.#followReaders()
    const isShown = ({ text }: Call) => Object.values(this.#shown).some((shown) => shown.endsWith(text))
    await this.#cluster.until('the followers to show the first words', () => this.#provider.held.every(isShown))
  }

  async #startWorkers(source: string): Promise<void> {
    this.#workers = await this.#cluster.workers(++this.#generation, source)
  }

  async #submit(tenant: string, id: string): Promise<void> {
    await submit(this.#front, tenant, id, id)
    this.#unapproved.push(id)
    this.#follow('researcher', id)
  }

  #follow(agent: string, id: string): void {
    if (this.#followers.has(id)) return
    const show = async () => {
      for await (const text of follow(this.#node, agent, id)) this.#shown[id] = text
    }
    const showError = (error: unknown) => {
      this.#shown[id] = String(error)
    }
    this.#followers.set(id, show().catch(showError))
  }

  async #followReaders(): Promise<void> {
    for await (const { agent, id } of this.#node.jobs.list({ agent: 'reader' })) this.#follow(agent, id)
  }

  async #drafted(): Promise<void> {
    await this.#cluster.until('every report to await its approval', async () => {
      const failures = await this.#node.jobs.failures()
      if (failures.length > 0) throw new Error(`Jobs have failed: ${JSON.stringify(failures)}`)
      const ids = await Array.fromAsync(inbox(this.#front))
      return this.#unapproved.every((id) => ids.includes(id))
    })
  }

  async #approveAll(): Promise<void> {
    await this.#drafted()
    await Promise.all(this.#unapproved.splice(0).map((id) => approve(this.#front, id, 'ada')))
  }
}
