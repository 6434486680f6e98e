/** Production nodes with a control plane, on simulated disks, network and time. */

import type { Disk } from '../../../../src/base/ports.ts'
import { markRestored } from '../../../../src/consensus/replica/store/restore-marker.ts'
import type { ReplicaOptions } from '../../../../src/consensus/replica/types.ts'
import type { Node, NodeOptions } from '../../../../src/index.ts'
import { assemble } from '../../../../src/node/assemble.ts'
import type { Platform } from '../../../../src/node/platform.ts'
import { FolderFiles } from '../../../../src/storage/folder/folder-files.ts'
import { openFolder, repairFolder } from '../../../../src/storage/folder/open-folder.ts'
import type { Store } from '../../../../src/storage/types.ts'
import type { SimulatedDisk } from '../../../../src/testing/disk.ts'
import { resolveSimulatedConfig } from '../../../../src/testing/node-config.ts'
import { seededRng } from '../../../../src/testing/random.ts'
import { type HostSlot, World, type WorldOptions } from '../../../../src/testing/world.ts'
import { LinkFaults } from '../../link-faults.ts'
import type { SeededRandom } from '../../seeded-random.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { Violation } from '../../violation.ts'
import { type Files, type Hosts, MEMBERS, type MemberStatus } from './hosts.ts'
import { changeVoters, statusOf } from './member.ts'

/** A few commands fill a log, so snapshots are taken and sent in several chunks. */
export const SMALL_LOGS: Partial<ReplicaOptions> = {
  snapshotBytes: 6_000,
  snapshotFactor: 1,
  trailingBytes: 1_000,
  raft: { chunkBytes: 1_024 }
}
/** Virtual time for a condition to hold. A job of a lost exactly-once worker is given up after a minute. */
const LIMIT_MS = 120_000

export interface HostSetup {
  /** The name of the group under test. */
  readonly group: string
  /** Default 3. */
  readonly voters?: number
  readonly limits?: NonNullable<NodeOptions['limits']>
  /** Replaces the random conditions of the network and the disks. */
  readonly conditions?: WorldOptions
  /** A host without a disk is a new node after each restart. */
  hasDisk(host: number): boolean
}

/** `name` is unique among all processes of a run. */
export type RunningHost<Applications> = Partial<Applications> & {
  readonly node: Node
  readonly name: string
  readonly slot: HostSlot
}

/** A subclass starts its applications on the hosts that are not members. */
export abstract class SimulatedHosts<Applications> implements Hosts {
  readonly chance: SeededRandom
  readonly world: World
  protected readonly running = new Map<number, RunningHost<Applications>>()
  readonly #sim: SimulationRun
  readonly #setup: HostSetup
  /** The name of each host's current or last machine. */
  readonly #labels = new Map<number, string>()
  readonly #peers = new Map<number, string>()
  readonly #paused = new Set<number>()
  readonly #blocked: [from: string, to: string][] = []
  readonly #links: LinkFaults<string>
  #starts = 0

  constructor(sim: SimulationRun, setup: HostSetup) {
    const { chance, seed } = sim
    this.#sim = sim
    this.#setup = setup
    this.chance = chance
    const disks = { syncLatency: [0.2, chance.pick([2, 10, 60])] as const }
    const network = { ...sim.network(0.01), latency: [0.2, chance.pick([2, 10, 30])] as const }
    this.world = new World({ ...network, seed, disks, ...setup.conditions })
    this.#links = new LinkFaults(this.world, seed)
  }

  protected abstract launch(host: number, running: RunningHost<Applications>): Promise<void>

  /** Replaces parts of a host's platform. */
  protected platformOf(_host: number): Partial<Platform> {
    return {}
  }

  note(text: string): void {
    this.world.trace.lines.push(`${this.world.time.now.toFixed(3)} # ${text}`)
  }

  wait(ms: number): Promise<void> {
    return this.world.time.advance(ms)
  }

  async until(invariant: string, holds: () => Promise<boolean>): Promise<void> {
    const end = this.world.time.now + LIMIT_MS
    while (!(await holds())) {
      if (this.world.time.now > end) {
        const statuses = await Promise.all(MEMBERS.map((member) => this.status(member)))
        throw new Violation(invariant, { statuses })
      }
      await this.wait(20)
    }
  }

  peerOf(host: number): string {
    return this.#peers.get(host)!
  }

  async status(member: number): Promise<MemberStatus | undefined> {
    const running = this.running.get(member)
    return running === undefined || this.#paused.has(member) ? undefined : statusOf(running.node, this.#setup.group)
  }

  async crash(...hosts: number[]): Promise<void> {
    for (const host of hosts) {
      this.world.crash(this.#labels.get(host)!, { silent: this.chance.happens(0.2) })
      this.running.delete(host)
      this.#paused.delete(host)
    }
  }

  async start(host: number): Promise<void> {
    const { hasDisk, limits = {}, voters = 3 } = this.#setup
    const name = `host-${host}.${++this.#starts}`
    const label = hasDisk(host) ? `host-${host}` : name
    this.#labels.set(host, label)
    const slot = await this.world.place(label)
    const bootstrap = Array.from(this.running.values(), (other) => other.slot.address)
    const isMember = host in MEMBERS
    const config = resolveSimulatedConfig(
      { name: label, bootstrap, limits, controlPlane: isMember ? { expect: voters } : {} },
      isMember
    )
    const storage = hasDisk(host) ? { replicaOptions: SMALL_LOGS } : { disk: undefined, marks: undefined }
    const node = await this.run(assemble(config, { ...slot, ...storage, ...this.platformOf(host) })).catch(
      (error: unknown) => {
        this.world.crash(label)
        throw error
      }
    )
    const running = { node, name, slot } as RunningHost<Applications>
    this.running.set(host, running)
    this.#peers.set(host, String(node.peerId))
    if (!isMember) await this.run(this.launch(host, running))
  }

  async repair(host: number): Promise<void> {
    await this.run(repairFolder(this.#folderOf(host)))
  }

  /** Opens the store of a host that is down. */
  protected async offline<T>(host: number, use: (store: Store, marks: Disk) => Promise<T>): Promise<T> {
    const { store, marks, close } = await this.run(openFolder(this.#folderOf(host)))
    return this.run(use(store, marks).finally(close))
  }

  #folderOf(host: number): Parameters<typeof repairFolder>[0] {
    const root = this.#disk(host).attach(this.world.time.clock())
    const folder = new FolderFiles(root, root.folder('groups'))
    const rng = seededRng(`${this.#sim.seed}/repair/${this.#starts}`)
    return { folder, peer: this.peerOf(host), rng, markRestored }
  }

  files(host: number): Files {
    const disk = this.#disk(host)
    return {
      read: async () => disk.snapshot(),
      flipBit: async (path, offset, bit) => disk.known(path).damage(offset, 1, 1 << bit),
      truncate: async (path, size) => {
        const file = disk.known(path)
        file.truncate(size)
        file.sync(file.operations)
      },
      erase: async () => disk.erase()
    }
  }

  pause(host: number): void {
    this.#paused.add(host)
    this.world.pause(this.#labels.get(host)!)
  }

  async block(from: number, to: number): Promise<void> {
    if (!this.#labels.has(from) || !this.#labels.has(to)) return
    this.#blocked.push([this.#labels.get(from)!, this.#labels.get(to)!])
    this.world.block(...this.#blocked.at(-1)!)
  }

  disturbLink(hosts: readonly number[]): void {
    this.#links.inject(hosts.flatMap((host) => this.#labels.get(host) ?? []))
  }

  async heal(): Promise<void> {
    this.#links.heal()
    for (const pair of this.#blocked.splice(0)) this.world.heal(...pair)
    for (const host of this.#paused) this.world.resume(this.#labels.get(host)!)
    this.#paused.clear()
  }

  changeVoters(member: number, voters: readonly number[]): void {
    const peers = voters.map((host) => this.peerOf(host))
    void changeVoters(this.running.get(member)!.node, peers)
  }

  async stop(): Promise<void> {
    await this.heal()
    await this.run(Promise.all(Array.from(this.running.values(), ({ node }) => node.stop({ drain: false }))))
  }

  #disk(host: number): SimulatedDisk {
    return this.world.disks.get(this.#labels.get(host)!)!
  }

  protected run<T>(promise: Promise<T>): Promise<T> {
    return this.world.time.run(promise, LIMIT_MS)
  }
}
