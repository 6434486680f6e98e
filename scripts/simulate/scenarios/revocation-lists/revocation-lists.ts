/**
 * Checks that revocation lists reach every node in each overlay, despite partitions, crashes, replayed and forged lists,
 * and nodes that forward none. No node may go back to an older list.
 */

import type { NodeOptions } from '../../../../src/index.ts'
import { HEALTHY_LOSS, type SimulationRun } from '../../simulation-run.ts'
import type { Scenario } from '../types.ts'
import { ListCluster, type ListNode } from './list-cluster.ts'
import { SeededCertificate } from './seeded-authority.ts'

const STEPS = 40
const CONVERGENCE_MS = 120_000
const SPREAD_MS = 5_000
const OVERLAYS: ((i: number) => NonNullable<NodeOptions['overlay']>)[] = [
  () => ({ type: 'full-mesh' }),
  () => ({ type: 'hyparview', activeView: 3 }),
  () => ({ type: 'tree', fanout: 2 }),
  (i) => ({ type: 'client-server', server: i === 0 })
]

export const revocationLists: Scenario = {
  name: 'revocation-lists',
  async play(sim) {
    const play = new Play(sim)
    const { world } = play.cluster
    try {
      await play.run()
    } finally {
      await play.cluster[Symbol.asyncDispose]()
      sim.include({ messages: 0, faults: 0, elapsed: world.time.now, trace: world.trace.lines })
    }
  }
}

class Play {
  readonly cluster: ListCluster
  readonly #sim: SimulationRun
  readonly #labels: string[]
  readonly #overlay: (typeof OVERLAYS)[number]
  readonly #root = new SeededCertificate('root')
  readonly #middle = new SeededCertificate('middle', this.#root, { isAuthority: true })
  readonly #good = new SeededCertificate('good', this.#root)
  readonly #nodes = new Map<string, ListNode>()
  readonly #revoked: SeededCertificate[] = []
  readonly #issued: Buffer[] = []
  /** What each node has been seen to refuse. */
  readonly #refused = new Map<string, SeededCertificate[]>()

  constructor(sim: SimulationRun) {
    this.#sim = sim
    this.cluster = new ListCluster({ seed: sim.seed, ...sim.network(HEALTHY_LOSS) })
    this.#labels = Array.from({ length: 4 + sim.chance.below(5) }, (_, i) => `node-${i}`)
    this.#overlay = sim.chance.pick(OVERLAYS)
  }

  async run(): Promise<void> {
    const { chance } = this.#sim
    const isMixed = chance.happens(0.3)
    if (isMixed) await this.cluster.start('node-0', { overlay: this.#overlay(0) })
    for (const label of this.#labels.slice(isMixed ? 1 : 0)) await this.#start(label)
    await this.cluster.advance(15_000)
    await this.#revoke(0)
    await this.#converge('a list reaches every connected node in time', isMixed ? CONVERGENCE_MS : SPREAD_MS)
    for (let step = 0; step < STEPS; step++) {
      await this.#step()
      await this.cluster.advance(chance.between(0, 1_000))
      for (const label of this.#nodes.keys()) this.#check(label)
    }
    this.#heal()
    await this.#converge('every node gets the newest lists', CONVERGENCE_MS)
  }

  async #step(): Promise<void> {
    const { chance } = this.#sim
    const [label, { lists }] = chance.pick([...this.#nodes])
    const forge = (): Buffer => new SeededCertificate('root', undefined, { seed: 'x' }).list(['good'], { number: 999 })
    await chance.pick<() => unknown>([
      () => this.#revoke(chance.pick([0, 0, 2_500])),
      () => lists.supply('ca.crl', [chance.happens(0.8) ? chance.pick(this.#issued) : forge()]),
      () => this.#isolate(label),
      () => this.#heal(),
      () => this.#restart(label)
    ])()
  }

  /** The root numbers its lists while its clock jumps. The intermediate only dates them. */
  async #revoke(padding: number): Promise<void> {
    const { chance } = this.#sim
    const issuer = chance.pick([this.#root, this.#middle])
    const count = this.#revoked.push(new SeededCertificate(`host-${this.#revoked.length}`, issuer))
    const order = issuer === this.#root ? { number: count, issued: chance.below(100) } : { issued: count }
    const names = this.#revoked.map((_, i) => `host-${i}`)
    const list = issuer.list(names, { ...order, padding })
    const { lists } = chance.pick([...this.#nodes.values()])
    this.#issued.push(list)
    this.#sim.messages++
    lists.learn([this.#middle.certificate.raw])
    await this.cluster.run(lists.add(list))
  }

  async #start(label: string): Promise<void> {
    const overlay = this.#overlay(this.#labels.indexOf(label))
    this.#nodes.set(label, await this.cluster.startWithLists(label, [this.#root], { overlay }))
  }

  /** The lists of the last check are on disk by then. Later ones may be lost. */
  async #restart(label: string): Promise<void> {
    this.#sim.faults++
    await this.cluster.run(this.#nodes.get(label)!.services.store.sync())
    this.cluster.crash(label)
    await this.#start(label)
    this.#check(label)
  }

  #isolate(label: string): void {
    this.#sim.faults++
    for (const other of this.#labels)
      if (other !== label && this.#sim.chance.happens(0.8)) this.cluster.world.cut(label, other)
  }

  #heal(): void {
    for (const a of this.#labels) for (const b of this.#labels) if (a < b) this.cluster.world.heal(a, b)
  }

  /** Returns whether the node refuses every revoked certificate. */
  #check(label: string): boolean {
    const { revokes } = this.#nodes.get(label)!.lists
    const refused = this.#revoked.filter(({ certificate }) => revokes(certificate))
    const isKept = (this.#refused.get(label) ?? []).every((one) => refused.includes(one))
    this.#sim.must(isKept, 'no node accepts a certificate that it has refused', { label })
    this.#sim.must(!revokes(this.#good.certificate), 'a forged list revokes nothing', { label })
    this.#refused.set(label, refused)
    return refused.length === this.#revoked.length
  }

  async #converge(invariant: string, limit: number): Promise<void> {
    for (let waited = 0; ; waited += 250) {
      const behind = [...this.#nodes.keys()].filter((label) => !this.#check(label))
      if (behind.length === 0) return void this.#sim.figures.push(`${invariant}: ${waited} ms`)
      this.#sim.must(waited < limit, invariant, { behind, waited })
      await this.cluster.advance(250)
    }
  }
}
