import type { WatchedCommand, WatchSnapshot } from '../../../../src/index.ts'
import { type ClusterHost, type ConsensusCluster, GONE } from './consensus-cluster.ts'
import type { Line } from './ledger.ts'

/** Clients that watch the ledger and resume at their last index after a restart. */
export class Watchers {
  readonly #cluster: ConsensusCluster
  /** The next expected index, per host. */
  readonly #next = new Map<number, number>()

  constructor(cluster: ConsensusCluster) {
    this.#cluster = cluster
  }

  async run(host: number): Promise<void> {
    this.#next.set(host, 0)
    for (
      let clusterHost = await this.#cluster.clusterHost(host);
      clusterHost !== undefined;
      clusterHost = await this.#cluster.clusterHost(host)
    ) {
      await this.#watch(host, clusterHost)
    }
  }

  async #watch(host: number, { ledger, gone, lives }: ClusterHost): Promise<void> {
    const { mesh, sim } = this.#cluster
    const { chance } = sim
    const watch = ledger.watch({ from: this.#next.get(host)!, signal: this.#cluster.ending })
    sim.note(mesh, `${host} watches from ${this.#next.get(host)}`)
    while (!this.#cluster.over) {
      const item = await Promise.race([watch.next(), gone])
      if (item === GONE || !lives() || this.#cluster.over) return
      sim.must(item.done !== true, 'a watch continues while its host runs', { host })
      this.#next.set(host, this.#told(host, item.value as WatchedCommand | WatchSnapshot) + 1)
      if (chance.happens(0.1)) await mesh.sleep(chance.between(0, 500))
      if (chance.happens(0.03)) break
    }
    await watch.return?.()
  }

  /** Checks a watched item and returns its index. */
  #told(host: number, item: WatchedCommand | WatchSnapshot): number {
    const { sim, reference } = this.#cluster
    const { index } = item
    const next = this.#next.get(host)!
    if (item.kind === 'snapshot') {
      const [, ...ids] = item.state as [number, ...string[]]
      const story = { host, next, index, ids, reference: reference.until(index) }
      sim.must(
        index >= next && ids.join() === reference.until(index).join(),
        'a snapshot covers all earlier entries',
        story
      )
      return index
    }
    const { id } = item.command as Line
    const story = { host, index, id, next, missed: reference.firstOf(next, index - 1), reference: reference.at(index) }
    sim.must(index >= next, 'a watch reports no entry twice', story)
    sim.must(story.missed === undefined, 'a watch misses no entry', story)
    sim.must(reference.at(index) === id && item.result === 1, 'a watch reports the applied entries', story)
    return index
  }

  async checkInvariants(): Promise<void> {
    const { sim, mesh, reference } = this.#cluster
    const behind = () => [...this.#next].filter(([, next]) => next <= reference.last)
    await sim.until(
      mesh,
      'a watch reaches the end of the log',
      () => behind().length === 0,
      () => ({ behind: behind(), last: reference.last, ledgers: this.#cluster.statuses('ledger') })
    )
  }
}
