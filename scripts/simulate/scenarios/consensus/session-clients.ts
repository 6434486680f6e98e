import type { KeyValueGroup } from '../../../../src/index.ts'
import { type ConsensusCluster, GONE } from './consensus-cluster.ts'

/** Clients that check read-your-writes and monotonic reads within a session. */
export class SessionClients {
  readonly #council: ConsensusCluster
  readonly #pages: string[] = []

  constructor(council: ConsensusCluster) {
    this.#council = council
  }

  async run(host: number): Promise<void> {
    const council = this.#council
    for (let life = 1, seat = await council.seat(host); seat !== undefined; seat = await council.seat(host), life++) {
      const page = `diary/${host}/${life}`
      this.#pages.push(page)
      const writing = new Diary(council, seat.registers, page, this.#pages)
      const { lives, gone } = seat
      while (!council.over && lives() && (await Promise.race([writing.turn(), gone])) !== GONE) {
        await council.mesh.sleep(council.play.chance.between(50, 400))
      }
    }
  }
}

class Diary {
  readonly #council: ConsensusCluster
  readonly #group: KeyValueGroup
  readonly #page: string
  readonly #pages: readonly string[]
  /** The lowest value that this session may read, per page. */
  readonly #least = new Map<string, number>()
  #day = 0

  constructor(council: ConsensusCluster, group: KeyValueGroup, page: string, pages: readonly string[]) {
    this.#council = council
    this.#group = group
    this.#page = page
    this.#pages = pages
  }

  async turn(): Promise<void> {
    const { play } = this.#council
    const day = ++this.#day
    if (play.chance.happens(0.5)) await this.#write(day)
    await this.#read(this.#page)
    await this.#read(play.chance.pick(this.#pages))
  }

  async #write(day: number): Promise<void> {
    const { play, mesh } = this.#council
    const call = this.#group.propose(this.#page, day, { timeout: 2_000 })
    play.watch(mesh, `${this.#page}: day ${day}`, call)
    await call.then(
      () => void this.#least.set(this.#page, day),
      () => {}
    )
  }

  async #read(page: string): Promise<void> {
    const { play, mesh } = this.#council
    const consistency = play.chance.pick(['session', 'session', 'strong'] as const)
    const call = this.#group.read(page, { consistency, timeout: 2_000 })
    play.watch(mesh, `${this.#page}: ${consistency} read of ${page}`, call)
    const found = await call.then(
      (value) => (value ?? 0) as number,
      () => undefined
    )
    if (found === undefined) return
    const least = this.#least.get(page) ?? 0
    play.must(found >= least, 'a session never reads a value older than its earlier reads and writes', {
      reader: this.#page,
      page,
      consistency,
      found,
      least
    })
    this.#least.set(page, found)
  }
}
