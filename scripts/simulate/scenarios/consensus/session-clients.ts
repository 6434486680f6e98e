import type { KeyValueGroup } from '../../../../src/index.ts'
import { type ConsensusCluster, GONE } from './consensus-cluster.ts'

/** Clients that check read-your-writes and monotonic reads within a session. */
export class SessionClients {
  readonly #cluster: ConsensusCluster
  readonly #pages: string[] = []

  constructor(cluster: ConsensusCluster) {
    this.#cluster = cluster
  }

  async run(host: number): Promise<void> {
    const cluster = this.#cluster
    for (
      let life = 1, clusterHost = await cluster.clusterHost(host);
      clusterHost !== undefined;
      clusterHost = await cluster.clusterHost(host), life++
    ) {
      const page = `diary/${host}/${life}`
      this.#pages.push(page)
      const writing = new SessionClient(cluster, clusterHost.registers, page, this.#pages)
      const { lives, gone } = clusterHost
      while (!cluster.over && lives() && (await Promise.race([writing.turn(), gone])) !== GONE) {
        await cluster.mesh.sleep(cluster.sim.chance.between(50, 400))
      }
    }
  }
}

class SessionClient {
  readonly #cluster: ConsensusCluster
  readonly #group: KeyValueGroup
  readonly #page: string
  readonly #pages: readonly string[]
  /** The lowest value that this session may read, per page. */
  readonly #least = new Map<string, number>()
  #day = 0

  constructor(cluster: ConsensusCluster, group: KeyValueGroup, page: string, pages: readonly string[]) {
    this.#cluster = cluster
    this.#group = group
    this.#page = page
    this.#pages = pages
  }

  async turn(): Promise<void> {
    const { sim } = this.#cluster
    const day = ++this.#day
    if (sim.chance.happens(0.5)) await this.#write(day)
    await this.#read(this.#page)
    await this.#read(sim.chance.pick(this.#pages))
  }

  async #write(day: number): Promise<void> {
    const { sim, mesh } = this.#cluster
    const call = this.#group.propose(this.#page, day, { timeout: 2_000 })
    sim.watch(mesh, `${this.#page}: day ${day}`, call)
    await call.then(
      () => void this.#least.set(this.#page, day),
      () => {}
    )
  }

  async #read(page: string): Promise<void> {
    const { sim, mesh } = this.#cluster
    const consistency = sim.chance.pick(['session', 'session', 'strong'] as const)
    const call = this.#group.read(page, { consistency, timeout: 2_000 })
    sim.watch(mesh, `${this.#page}: ${consistency} read of ${page}`, call)
    const found = await call.then(
      (value) => (value ?? 0) as number,
      () => undefined
    )
    if (found === undefined) return
    const least = this.#least.get(page) ?? 0
    sim.must(found >= least, 'a session never reads a value older than its earlier reads and writes', {
      reader: this.#page,
      page,
      consistency,
      found,
      least
    })
    this.#least.set(page, found)
  }
}
