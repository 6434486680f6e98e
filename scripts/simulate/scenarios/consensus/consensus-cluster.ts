/** A simulated cluster with two consensus groups, their voters and outside clients. */

import type { KeyValueGroup, MachineGroup } from '../../../../src/index.ts'
import type { Mesh } from '../../../../src/testing/index.ts'
import { FaultInjector } from '../../fault-injector.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { Ledger, ReferenceLog } from './ledger.ts'

/** One incarnation of a host. */
export interface ClusterHost {
  readonly host: number
  readonly registers: KeyValueGroup
  readonly ledger: MachineGroup
  lives(): boolean
  /** Resolves once this incarnation is known to have ended. */
  readonly gone: Promise<typeof GONE>
}

export type Name = 'registers' | 'ledger'

export const GONE = Symbol('the host has crashed')

export class ConsensusCluster {
  readonly sim: SimulationRun
  readonly mesh: Mesh
  readonly reference: ReferenceLog
  /** Hosts that are or may become voters. */
  readonly members: readonly number[]
  readonly hosts: readonly number[]
  /** Aborted to stop clients from starting new operations. */
  readonly #session = new AbortController()
  readonly #storm: FaultInjector
  /** When the faults end. */
  #calm = 0
  readonly #peers: string[]
  readonly #voters: readonly string[]
  readonly #clusterHosts: (ClusterHost | undefined)[] = []
  readonly #leaving: (() => void)[] = []

  private constructor(sim: SimulationRun, mesh: Mesh, voters: number) {
    this.sim = sim
    this.mesh = mesh
    this.reference = new ReferenceLog(sim)
    this.hosts = [...mesh.nodes.keys()]
    this.members = this.hosts.slice(0, -CLIENTS)
    this.#peers = mesh.nodes.map(({ peerId }) => String(peerId))
    this.#voters = this.#peers.slice(0, voters)
    this.#storm = new FaultInjector(sim, mesh, {
      nodes: this.hosts.length,
      victims: this.hosts,
      together: [],
      prepare: (i) => this.#leaving[i]?.(),
      revive: (i) => this.#open(i)
    })
  }

  static async open(sim: SimulationRun): Promise<ConsensusCluster> {
    const { chance } = sim
    const voters = chance.pick([3, 3, 4, 5])
    const nodes = voters + chance.below(2) + CLIENTS
    const slowest = chance.pick([2, 10, 60])
    const mesh = await sim.mesh({ ...sim.network(0.05), nodes, disks: { syncLatency: [0.2, slowest] } })
    const cluster = new ConsensusCluster(sim, mesh, voters)
    await mesh.run(Promise.all(cluster.hosts.map((i) => cluster.#open(i))))
    return cluster
  }

  get over(): boolean {
    return this.#session.signal.aborted
  }

  get ending(): AbortSignal {
    return this.#session.signal
  }

  end(): void {
    this.#session.abort()
  }

  async #open(i: number): Promise<void> {
    const lives = this.#storm.lifeOf(i)
    const node = this.mesh.nodes[i]!
    const gone = new Promise<typeof GONE>((resolve) => {
      this.#leaving[i] = () => resolve(GONE)
    })
    const voters = this.#voters
    const registers = await node.consensus('registers', { voters })
    const ledger = await node.consensus('ledger', { voters, machine: new Ledger(this.sim, this.reference) })
    this.#clusterHosts[i] = { host: i, registers, ledger, lives, gone }
  }

  /** Waits until the host is up. Returns undefined once the run is over. */
  async clusterHost(i: number): Promise<ClusterHost | undefined> {
    while (!this.over) {
      const clusterHost = this.present(i)
      if (clusterHost !== undefined) return clusterHost
      await this.mesh.sleep(100)
    }
    return undefined
  }

  present(i: number): ClusterHost | undefined {
    const clusterHost = this.#clusterHosts[i]
    return clusterHost?.lives() ? clusterHost : undefined
  }

  /** Returns each host's view of a group. */
  statuses(group: Name): object[] {
    const names = (peers: readonly string[]): string => peers.map((peer) => this.#peers.indexOf(peer)).join()
    return this.hosts.map((i) => {
      const status = this.present(i)?.[group].status()
      if (status === undefined) return { host: i }
      const { role, term, leader, applied, voters, learners } = status
      const members = { voters: names(voters), learners: names(learners), leader: leader && names([leader]) }
      return { host: i, role, term, applied, ...members }
    })
  }

  leaderOf(group: Name): number | undefined {
    return this.members.find((i) => this.present(i)?.[group].status().role === 'leader')
  }

  peersOf(hosts: readonly number[]): string[] {
    return hosts.map((i) => this.#peers[i]!)
  }

  /** Injects random faults and calls `meddle` between them. Afterwards all hosts are up and connected. */
  async trouble(ms: number, meddle: () => void): Promise<void> {
    this.#calm = this.mesh.now + ms
    await this.#storm.rage(ms, meddle)
  }

  get isTroubled(): boolean {
    return this.mesh.now < this.#calm
  }

  /** Crashes all members at once, losing their unsynced writes. */
  powerCut(): void {
    this.sim.faults++
    for (const i of this.members) this.#storm.crash(i)
  }

  /** Separates a host from the leader until the network is healed. */
  cutFromLeader(host: number, group: Name): void {
    const leader = this.leaderOf(group)
    if (leader !== undefined && leader !== host) this.cut([host], [leader])
  }

  cutOff(host: number): void {
    const others = this.hosts.filter((i) => i !== host)
    this.cut([host], others)
  }

  cut(some: readonly number[], others: readonly number[]): void {
    if (!this.isTroubled) return
    this.sim.faults++
    this.mesh.partition(some, others)
  }
}

/** Hosts that are never members. */
const CLIENTS = 2
