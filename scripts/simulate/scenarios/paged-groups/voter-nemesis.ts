/** Injects the faults of Jepsen's analysis of NATS 2.12.1 into the voters of a paged group. */

import type { MeshError } from '../../../../src/index.ts'
import { eraseDisk, flipBits, truncateFile } from './damage.ts'
import { type Hosts, MEMBERS } from './hosts.ts'

/** A voter notices a truncation only if its manifest, which it replaces once a second, has recorded the length. */
const MANIFEST_DELAY_MS = 1_500

export const VOTER_FAULTS = {
  'power loss on all voters': (nemesis) => nemesis.cutPower(),
  'bit flips on a stopped voter': (nemesis) => nemesis.damageStopped(flipBits),
  'truncation on a voter': (nemesis) => nemesis.damageStopped(truncateFile),
  'loss of the disk of a voter': (nemesis) => nemesis.damageStopped(eraseDisk),
  'loss of each disk in turn': (nemesis) => nemesis.eraseInTurn(),
  'bit flips on a running voter': (nemesis) => nemesis.damageRunning(),
  'pause of a voter': (nemesis) => nemesis.pause(),
  partition: (nemesis) => nemesis.partition(),
  'replacement of a voter': (nemesis) => nemesis.replaceVoter()
} satisfies Record<string, (nemesis: VoterNemesis) => Promise<void>>

/** One fault hits the voters at a time, and they recover before the next, so only a minority is ever damaged. */
export abstract class VoterNemesis {
  /** The number of faults so far, including those of clients. */
  faults = 0
  protected voters: number[] = MEMBERS.slice(0, 3)
  readonly #cluster: Hosts
  readonly #clients: readonly number[]
  /** A voter that has started on damaged files, and may yet report them. */
  #damaged: number | undefined

  constructor(cluster: Hosts, clients: readonly number[]) {
    this.#cluster = cluster
    this.#clients = clients
  }

  /** Lets `ms` pass, perhaps after a fault of a client. */
  protected abstract disturb(ms: number): Promise<void>
  /** Waits until the group has accepted `count` more writes. */
  protected abstract progress(count: number): Promise<void>
  /** Makes the leader read its pages. */
  protected abstract readAll(): Promise<void>

  /** If the leader stays down, the others must have synced all that it acknowledged. */
  async cutPower(): Promise<void> {
    const cluster = this.#cluster
    const { chance } = cluster
    const late = chance.happens(0.6) ? [await this.leader()] : []
    const hosts = [...this.voters, ...(chance.happens(0.3) ? this.#clients : [])]
    await this.disturb(300)
    await this.progress(1)
    await cluster.crash(...hosts)
    await cluster.wait(chance.between(0, 1_000))
    for (const host of chance.shuffled(without(hosts, late))) await cluster.start(host)
    await this.progress(2)
    for (const host of late) await cluster.start(host)
  }

  /** For a while, the damaged voter and one that lags are the only ones running. They must not elect a leader. */
  async damageStopped(damage: typeof flipBits): Promise<void> {
    const cluster = this.#cluster
    const { chance } = cluster
    const [victim, lagging, intact] = chance.shuffled(this.voters) as [number, number, number]
    await cluster.crash(lagging)
    await this.progress(4)
    await cluster.crash(intact)
    await this.disturb(damage === truncateFile ? MANIFEST_DELAY_MS : 0)
    await cluster.crash(victim)
    cluster.note(`host ${victim}: ${await damage(chance, cluster.files(victim))}`)
    await this.#startDamaged(victim)
    await cluster.start(lagging)
    await this.disturb(1_500)
    await cluster.start(intact)
  }

  /** No original copy of a page is left, so each voter must have copied all of them before it counts as healthy. */
  async eraseInTurn(): Promise<void> {
    const cluster = this.#cluster
    for (const host of cluster.chance.shuffled(this.voters)) {
      await cluster.crash(host)
      await cluster.files(host).erase()
      await cluster.start(host)
      await this.recovered()
    }
  }

  /** The leader meets the damage when it reads pages, and must serve the right bytes anyway. */
  async damageRunning(): Promise<void> {
    const cluster = this.#cluster
    const victim = await this.#anyVoter()
    cluster.note(`host ${victim}: ${await flipBits(cluster.chance, cluster.files(victim))}`)
    await this.readAll()
    await this.disturb(500)
    await cluster.crash(victim)
    await this.#startDamaged(victim)
  }

  async pause(): Promise<void> {
    this.#cluster.pause(await this.#anyVoter())
    await this.disturb(this.#cluster.chance.pick([500, 2_000, 7_000]))
  }

  /** Cuts one voter off from some of the other hosts, in one direction or both. */
  async partition(): Promise<void> {
    const cluster = this.#cluster
    const { chance } = cluster
    const voter = await this.#anyVoter()
    const others = without([...this.voters, ...this.#clients], [voter])
    const direction = chance.pick(['in', 'out', 'both', 'both'])
    for (const other of others.filter(() => chance.happens(0.75))) {
      if (direction !== 'in') await cluster.block(voter, other)
      if (direction !== 'out') await cluster.block(other, voter)
    }
    await this.disturb(chance.pick([500, 2_000, 7_000]))
  }

  /** The old voter may be dead already, and the leader may crash during the change. */
  async replaceVoter(): Promise<void> {
    const cluster = this.#cluster
    const { chance } = cluster
    const old = await this.#anyVoter()
    const staying = without(this.voters, [old])
    const [added] = without(MEMBERS, this.voters) as [number]
    const voters = [...staying, added]
    if (chance.happens(0.4)) await cluster.crash(old)
    await cluster.start(added)
    let crashes = chance.below(2)
    await cluster.until('a voter can be replaced', async () => {
      cluster.changeVoters(chance.pick(staying), voters)
      await this.disturb(chance.between(100, 800))
      if (crashes-- > 0) await this.restart(chance.pick(voters))
      return this.#areHealthy(voters)
    })
    this.voters = voters
    await cluster.crash(old)
    if (chance.happens(0.5)) await cluster.files(old).erase()
  }

  protected async restart(host: number): Promise<void> {
    await this.#cluster.crash(host)
    await this.#cluster.start(host)
  }

  protected async isolate(host: number, from: readonly number[]): Promise<void> {
    for (const other of without(from, [host])) {
      await this.#cluster.block(host, other)
      await this.#cluster.block(other, host)
    }
  }

  async #startDamaged(host: number): Promise<void> {
    try {
      await this.#cluster.start(host)
      this.#damaged = host
    } catch (error) {
      if ((error as MeshError).code !== 'ERR_CORRUPT') throw error
      await this.#repair(host)
    }
  }

  /** As docs/operations.md advises after `ERR_CORRUPT`, the folder is repaired or emptied. Once must be enough. */
  async #repair(host: number): Promise<void> {
    const cluster = this.#cluster
    const repairs = cluster.chance.happens(0.8)
    cluster.note(`host ${host} reports ERR_CORRUPT, and its folder is ${repairs ? 'repaired' : 'emptied'}`)
    this.#damaged = undefined
    await cluster.crash(host)
    await (repairs ? cluster.repair(host) : cluster.files(host).erase())
    await cluster.start(host)
  }

  /** Prefers the leader. */
  async #anyVoter(): Promise<number> {
    const { chance } = this.#cluster
    return chance.happens(0.6) ? this.leader() : chance.pick(this.voters)
  }

  protected async leader(): Promise<number> {
    let terms: number[] = []
    await this.#cluster.until('a leader is elected', async () => {
      terms = await Promise.all(this.voters.map(async (host) => (await this.#cluster.status(host))?.leads ?? 0))
      return terms.some((term) => term > 0)
    })
    return this.voters[terms.indexOf(Math.max(...terms))]!
  }

  async #areHealthy(voters: readonly number[]): Promise<boolean> {
    const expected = voters.map((host) => this.#cluster.peerOf(host)).sort()
    const statuses = await Promise.all(voters.map((host) => this.#cluster.status(host)))
    return statuses.every((status) => status?.isHealthy && status.voters.toSorted().join() === expected.join())
  }

  protected async recovered(): Promise<void> {
    await this.#cluster.until('every voter catches up and votes', async () => {
      const damaged = this.#damaged
      if (damaged !== undefined && (await this.#cluster.status(damaged))?.isCorrupt) await this.#repair(damaged)
      return this.#areHealthy(this.voters)
    })
    this.#damaged = undefined
  }
}

function without(hosts: readonly number[], others: readonly number[]): number[] {
  return hosts.filter((host) => !others.includes(host))
}
