import type { WatchedCommand, WatchSnapshot } from '../../../../src/index.ts'
import { type ClusterHost, type ConsensusCluster, GONE } from './consensus-cluster.ts'
import type { Line } from './ledger.ts'

/** Clients that watch the ledger and resume at their last index after a restart. */
export class Watchers {
  readonly #council: ConsensusCluster
  /** The next expected index, per host. */
  readonly #next = new Map<number, number>()

  constructor(council: ConsensusCluster) {
    this.#council = council
  }

  async run(host: number): Promise<void> {
    this.#next.set(host, 0)
    for (let seat = await this.#council.seat(host); seat !== undefined; seat = await this.#council.seat(host)) {
      await this.#watch(host, seat)
    }
  }

  async #watch(host: number, { ledger, gone, lives }: ClusterHost): Promise<void> {
    const { mesh, play } = this.#council
    const { chance } = play
    const watch = ledger.watch({ from: this.#next.get(host)!, signal: this.#council.ending })
    play.note(mesh, `${host} watches from ${this.#next.get(host)}`)
    while (!this.#council.over) {
      const item = await Promise.race([watch.next(), gone])
      if (item === GONE || !lives() || this.#council.over) return
      play.must(item.done !== true, 'a watch continues while its host runs', { host })
      this.#next.set(host, this.#told(host, item.value as WatchedCommand | WatchSnapshot) + 1)
      if (chance.happens(0.1)) await mesh.sleep(chance.between(0, 500))
      if (chance.happens(0.03)) break
    }
    await watch.return?.()
  }

  /** Checks a watched item and returns its index. */
  #told(host: number, item: WatchedCommand | WatchSnapshot): number {
    const { play, truth } = this.#council
    const { index } = item
    const next = this.#next.get(host)!
    if (item.kind === 'snapshot') {
      const [, ...ids] = item.state as [number, ...string[]]
      const story = { host, next, index, ids, truth: truth.until(index) }
      play.must(
        index >= next && ids.join() === truth.until(index).join(),
        'a snapshot covers all earlier entries',
        story
      )
      return index
    }
    const { id } = item.command as Line
    const story = { host, index, id, next, missed: truth.firstOf(next, index - 1), truth: truth.at(index) }
    play.must(index >= next, 'a watch reports no entry twice', story)
    play.must(story.missed === undefined, 'a watch misses no entry', story)
    play.must(truth.at(index) === id && item.result === 1, 'a watch reports the applied entries', story)
    return index
  }

  async judge(): Promise<void> {
    const { play, mesh, truth } = this.#council
    const behind = () => [...this.#next].filter(([, next]) => next <= truth.last)
    await play.until(
      mesh,
      'a watch reaches the end of the log',
      () => behind().length === 0,
      () => ({ behind: behind(), last: truth.last, ledgers: this.#council.statuses('ledger') })
    )
  }
}
