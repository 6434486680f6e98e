import type { ProposeResult } from '../../../../src/index.ts'
import { type ConsensusCluster, GONE } from './consensus-cluster.ts'

/** Clients that append unique lines to the ledger. */
export class LedgerWriters {
  readonly #council: ConsensusCluster
  /** The log index of each acknowledged write. */
  readonly #acknowledged = new Map<string, number>()
  #lines = 0

  constructor(council: ConsensusCluster) {
    this.#council = council
  }

  async run(host: number): Promise<void> {
    const { mesh, play } = this.#council
    for (let seat = await this.#council.seat(host); seat !== undefined; seat = await this.#council.seat(host)) {
      const id = `${++this.#lines} of ${host}`
      const call = seat.ledger.propose({ id }, { timeout: play.chance.pick([500, 5_000, 20_000]) })
      play.watch(mesh, `line ${id}`, call)
      if (play.chance.happens(0.1)) this.#council.cutFromLeader(host, 'ledger')
      const proposed = await Promise.race([call.catch(() => undefined), seat.gone])
      if (proposed !== GONE && proposed !== undefined) this.#told(id, proposed)
      await mesh.sleep(play.chance.between(0, 300))
    }
  }

  #told(id: string, proposed: ProposeResult): void {
    const { play, truth } = this.#council
    const { index, result } = proposed
    const place = truth.placeOf(id)
    this.#acknowledged.set(id, place ?? 0)
    // A retried write may be acknowledged with the index of its duplicate.
    play.must(place !== undefined && place <= index, 'an acknowledged proposal was applied', { id, place, index })
    play.must(result === 1, 'a proposal is applied once', { id, index, result })
  }

  /** Checks that every host can write again without intervention. */
  async heal(): Promise<void> {
    const { play, mesh, hosts } = this.#council
    for (const host of hosts) {
      const id = `last of ${host}`
      const last = play.watch(mesh, id, this.#council.present(host)!.ledger.propose({ id }, { timeout: 120_000 }))
      await play.ended(mesh, [last], 'the group recovers without intervention')
      play.must(last.resolved, 'the group recovers without intervention', { host, error: last.error })
      this.#told(id, last.value!)
    }
  }

  /** Checks that every member has each acknowledged write exactly once. */
  async judge(): Promise<void> {
    const { play, truth } = this.#council
    const lost = [...this.#acknowledged].filter(([id, place]) => truth.placeOf(id) !== place)
    play.must(lost.length === 0, 'an acknowledged proposal is never lost', { lost })
    for (const host of this.#council.members) await this.#judgeMember(host)
  }

  async #judgeMember(host: number): Promise<void> {
    const { play, mesh, truth } = this.#council
    const { ledger } = this.#council.present(host)!
    const isMember = (): boolean => ledger.status().role !== 'client'
    let has: string[] = []
    const all = truth.until(truth.last)
    const missing = () => ({ host, status: ledger.status(), missing: all.filter((id) => !has.includes(id)) })
    const end = mesh.now + PATIENCE
    while (isMember()) {
      has = (await mesh.run(ledger.read(undefined, { consistency: 'eventual' }))) as string[]
      if (has.join() === all.join()) return
      play.must(mesh.now < end, 'every member has the same ledger', missing())
      await mesh.advance(200)
    }
  }
}

/** Timeout in ms, well above the time to transfer a snapshot. */
const PATIENCE = 60_000
