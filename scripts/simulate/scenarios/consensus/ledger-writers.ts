import type { ProposeResult } from '../../../../src/index.ts'
import { type ConsensusCluster, GONE } from './consensus-cluster.ts'

/** Clients that append unique lines to the ledger. */
export class LedgerWriters {
  readonly #cluster: ConsensusCluster
  /** The log index of each acknowledged write. */
  readonly #acknowledged = new Map<string, number>()
  #lines = 0

  constructor(cluster: ConsensusCluster) {
    this.#cluster = cluster
  }

  async run(host: number): Promise<void> {
    const { mesh, sim } = this.#cluster
    for (
      let clusterHost = await this.#cluster.clusterHost(host);
      clusterHost !== undefined;
      clusterHost = await this.#cluster.clusterHost(host)
    ) {
      const id = `${++this.#lines} of ${host}`
      const call = clusterHost.ledger.propose({ id }, { timeout: sim.chance.pick([500, 5_000, 20_000]) })
      sim.watch(mesh, `line ${id}`, call)
      if (sim.chance.happens(0.1)) this.#cluster.cutFromLeader(host, 'ledger')
      const proposed = await Promise.race([call.catch(() => undefined), clusterHost.gone])
      if (proposed !== GONE && proposed !== undefined) this.#told(id, proposed)
      await mesh.sleep(sim.chance.between(0, 300))
    }
  }

  #told(id: string, proposed: ProposeResult): void {
    const { sim, reference } = this.#cluster
    const { index, result } = proposed
    const place = reference.placeOf(id)
    this.#acknowledged.set(id, place ?? 0)
    // A retried write may be acknowledged with the index of its duplicate.
    sim.must(place !== undefined && place <= index, 'an acknowledged proposal was applied', { id, place, index })
    sim.must(result === 1, 'a proposal is applied once', { id, index, result })
  }

  /** Checks that every host can write again without intervention. */
  async heal(): Promise<void> {
    const { sim, mesh, hosts } = this.#cluster
    for (const host of hosts) {
      const id = `last of ${host}`
      const last = sim.watch(mesh, id, this.#cluster.present(host)!.ledger.propose({ id }, { timeout: 120_000 }))
      await sim.ended(mesh, [last], 'the group recovers without intervention')
      sim.must(last.resolved, 'the group recovers without intervention', { host, error: last.error })
      this.#told(id, last.value!)
    }
  }

  /** Checks that every member has each acknowledged write exactly once. */
  async checkInvariants(): Promise<void> {
    const { sim, reference } = this.#cluster
    const lost = [...this.#acknowledged].filter(([id, place]) => reference.placeOf(id) !== place)
    sim.must(lost.length === 0, 'an acknowledged proposal is never lost', { lost })
    for (const host of this.#cluster.members) await this.#checkMember(host)
  }

  async #checkMember(host: number): Promise<void> {
    const { sim, mesh, reference } = this.#cluster
    const { ledger } = this.#cluster.present(host)!
    const isMember = (): boolean => ledger.status().role !== 'client'
    let has: string[] = []
    const all = reference.until(reference.last)
    const missing = () => ({ host, status: ledger.status(), missing: all.filter((id) => !has.includes(id)) })
    const end = mesh.now + SETTLE_LIMIT_MS
    while (isMember()) {
      has = (await mesh.run(ledger.read(undefined, { consistency: 'eventual' }))) as string[]
      if (has.join() === all.join()) return
      sim.must(mesh.now < end, 'every member has the same ledger', missing())
      await mesh.advance(200)
    }
  }
}

/** Timeout in ms, well above the time to transfer a snapshot. */
const SETTLE_LIMIT_MS = 60_000
