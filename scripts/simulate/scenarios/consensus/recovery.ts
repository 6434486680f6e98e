import type { Agent, KeyValueGroup, Message } from '../../../../src/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { Scenario } from '../types.ts'
import { collect, OperatedGroup } from './operated-group.ts'

const WAIT = { timeout: 60_000 }
const FAULTS = 3

/**
 * Voters are restored from backups, and majorities are lost and come back, while one client keeps running. Restoring a
 * minority loses no acknowledged write. A recovery keeps what its source had. Indexes and fencing tokens always rise,
 * new ordered publications arrive, former members are fenced, and all voters end up with the same state.
 */
export const consensusRecovery: Scenario = {
  name: 'consensus-recovery',
  async play(sim) {
    const { chance, seed } = sim
    const disks = { syncLatency: [0.2, chance.pick([2, 10, 40])] as const }
    await using site = await OperatedGroup.start(chance.pick([1, 2, 3, 3, 3, 5]), 1, {
      ...sim.network(0.01),
      seed,
      disks
    })
    try {
      await new RecoveryRun(sim, site, await site.mesh.nodes.at(-1)!.agent('client')).run()
    } finally {
      sim.include({ messages: 0, faults: FAULTS, elapsed: site.mesh.now, trace: site.mesh.trace.lines })
    }
  }
}

class RecoveryRun {
  readonly #sim: SimulationRun
  readonly #site: OperatedGroup
  readonly #agent: Agent
  readonly #client: KeyValueGroup
  /** Acknowledged keys that must survive. Each key's value is the key itself. */
  readonly #kept: string[] = []
  /** Acknowledged keys that the operator gave up. */
  readonly #discarded: string[] = []
  readonly #received: Message[] = []
  #highest = 0

  constructor(sim: SimulationRun, site: OperatedGroup, agent: Agent) {
    this.#sim = sim
    this.#site = site
    this.#agent = agent
    this.#client = site.groups.at(-1)!
  }

  async run(): Promise<void> {
    const count = this.#site.voters.length
    const faults = [this.#restoreAll, this.#copyBack]
    if (count > 1) faults.push(this.#restoreMinority, this.#loseMajority)
    await this.#client.propose('ready', true, WAIT)
    const subscription = this.#agent.subscribe('news')
    void collect(subscription, this.#received).catch(() => {})
    await subscription.ready
    await this.#check()
    for (let i = 0; i < FAULTS; i++) {
      const fault = this.#sim.chance.pick(faults)
      this.#sim.note(this.#site.mesh, fault.name)
      await fault.call(this)
      await this.#check()
    }
  }

  /** The restored voter and the lagging ones are a majority, and none of them has the latest writes. */
  async #restoreMinority(): Promise<void> {
    const site = this.#site
    const { chance } = this.#sim
    const [victim, ...intact] = chance.shuffled(site.voters) as [number, ...number[]]
    const lagging = intact.splice(0, Math.floor(intact.length / 2))
    const backup = await site.backup(victim)
    site.crash(...lagging)
    await this.#write()
    const absent = chance.happens(0.7) ? intact : []
    site.crash(...absent)
    await site.restore(victim, backup)
    await site.restart(victim, ...lagging)
    await site.mesh.advance(chance.between(0, 2_000))
    if (chance.happens(0.5)) await site.restart(victim)
    await site.mesh.advance(chance.between(0, 6_000))
    await site.restart(...absent)
  }

  /** Nothing marks the folder. Other voters or the client must reveal that it went back. */
  async #copyBack(): Promise<void> {
    const site = this.#site
    const victim = this.#sim.chance.pick(site.voters)
    const backup = await site.backup(victim)
    const saved = this.#kept.length
    await this.#check()
    await site.copyBack(victim, backup)
    if (site.voters.length === 1) this.#discardFrom(saved)
    await site.restart(victim)
    await site.mesh.advance(1_000)
  }

  /** The backups have different ages, and the group must continue from the newest. */
  async #restoreAll(): Promise<void> {
    const site = this.#site
    const { chance } = this.#sim
    const restores: (() => Promise<void>)[] = []
    let saved = 0
    for (const i of chance.shuffled(site.voters)) {
      saved = this.#kept.length
      const backup = await site.backup(i)
      restores.push(() => site.restore(i, backup))
      await this.#check()
    }
    for (let times = chance.pick([1, 2]); times > 0; times--) {
      site.crash(...site.voters)
      for (const restore of restores) await restore()
      this.#discardFrom(saved)
      for (const i of chance.shuffled(site.voters)) {
        await site.mesh.advance(chance.between(200, 2_000))
        await site.restart(i)
      }
      await this.#check()
    }
  }

  async #loseMajority(): Promise<void> {
    const site = this.#site
    const { chance } = this.#sim
    const [survivor, ...lost] = chance.shuffled(site.voters) as [number, ...number[]]
    const saved = this.#kept.length
    await site.mesh.advance(500)
    const { applied } = site.groups[survivor]!.status()
    site.crash(survivor)
    if (lost.length > 1) await this.#write()
    site.crash(...lost)
    // A proposal sent before the client notices the loss may rightly fail with ERR_SESSION_EXPIRED.
    await site.mesh.advance(1_000)
    this.#discardFrom(saved)
    await site.restart(survivor)
    this.#sim.must(site.groups[survivor]!.status().applied >= applied, 'applied state survives a crash', { applied })
    await this.#checkState(survivor)
    await site.recover(survivor)
    await site.restart(survivor)
    if (chance.happens(0.5)) await site.restart(survivor)
    await this.#write()
    if (chance.happens(0.5)) site.mesh.partition(lost, [survivor, site.voters.length])
    await site.restart(...lost)
    await site.mesh.advance(chance.between(0, 4_000))
    site.mesh.heal()
    const allFenced = (): boolean => lost.every((i) => site.groups[i]!.status().recovery === 'fenced')
    await this.#until('former members are fenced', allFenced)
    await site.mesh.advance(500)
    site.crash(survivor)
    await site.restart(...lost)
    this.#sim.must(allFenced(), 'a fence survives a restart')
    await site.restart(survivor)
    for (const i of lost) await this.#put(site.groups[i]!)
    await site.groups[survivor]!.changeVoters(site.peers(), WAIT)
  }

  #discardFrom(count: number): void {
    this.#discarded.push(...this.#kept.splice(count))
  }

  async #put(group: KeyValueGroup): Promise<void> {
    const key = `key-${this.#sim.messages++}`
    this.#rises('index', (await group.propose(key, key, WAIT)).index)
    this.#kept.push(key)
  }

  async #write(): Promise<void> {
    const { chance } = this.#sim
    for (let i = chance.below(4); i >= 0; i--) await this.#put(this.#client)
    const lock = await this.#client.lock('door', WAIT)
    this.#rises('fencing token', lock.token)
    await lock.release(WAIT)
    const news = this.#sim.messages++
    await this.#agent.publish('news', news, { ordering: 'total', group: this.#client, ...WAIT })
    await this.#until('a new publication is not taken for an old one', () =>
      this.#received.some(({ data }) => data === news)
    )
    const numbers = this.#received.slice(-2).map(({ extensions }) => Number(extensions?.['sequence']))
    this.#sim.must(numbers.length < 2 || numbers[0]! < numbers[1]!, 'sequence numbers rise', { numbers })
    if (chance.happens(0.2)) await this.#client.snapshot(WAIT)
  }

  #rises(what: string, value: number): void {
    this.#sim.must(value > this.#highest, `each ${what} is higher than all before`, { value, highest: this.#highest })
    this.#highest = value
  }

  async #check(): Promise<void> {
    const { voters, groups } = this.#site
    await this.#write()
    const { commit } = this.#client.status()
    await this.#until('every voter catches up and votes', () =>
      voters.every((i) => {
        const { role, applied, recovery } = groups[i]!.status()
        return role !== 'client' && applied >= commit && recovery === undefined
      })
    )
    for (const i of voters) await this.#checkState(i)
    // Lets the voters store that they have rejoined.
    await this.#site.mesh.advance(200)
  }

  async #checkState(node: number): Promise<void> {
    const read = (key: string): Promise<unknown> => this.#site.groups[node]!.read(key, { consistency: 'eventual' })
    for (const key of this.#kept)
      this.#sim.must((await read(key)) === key, 'an acknowledged write stays', { node, key })
    for (const key of this.#discarded) {
      this.#sim.must((await read(key)) === undefined, 'a discarded write does not return', { node, key })
    }
  }

  #until(invariant: string, holds: () => boolean): Promise<void> {
    const { mesh, groups } = this.#site
    return this.#sim.until(mesh, invariant, holds, () => ({ statuses: groups.map((group) => group.status()) }), 90_000)
  }
}
