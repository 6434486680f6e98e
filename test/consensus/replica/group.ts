import type { Replica } from '../../../src/consensus/replica/replica.ts'
import { ReplicaManager } from '../../../src/consensus/replica/replica-manager.ts'
import type { Committed, ConsensusEvent, ReplicaOptions } from '../../../src/consensus/replica/types.ts'
import { LinkTable } from '../../../src/links/link-table.ts'
import type { LinkHandler } from '../../../src/links/types.ts'
import { createMemoryStore } from '../../../src/storage/store/memory-store.ts'
import { openStore } from '../../../src/storage/store/store.ts'
import type { Store } from '../../../src/storage/types.ts'
import type { SimulatedDisk } from '../../../src/testing/disk.ts'
import { type HostLocation, World, type WorldOptions } from '../../../src/testing/world.ts'
import { LIMITS } from '../../links/fixtures.ts'
import { Ledger } from './ledger.ts'

const GROUP = 'orders'

export interface Frame {
  from: string
  to: string
  kind: number
}

export interface GroupSetting extends WorldOptions {
  /** How many of the hosts vote; the others are neither voters nor learners. */
  voters?: number
  options?: Partial<ReplicaOptions>
  maxFrame?: number
}

/** One run of a host. */
export class Host {
  readonly label: string
  readonly place: HostLocation
  readonly store: Store
  readonly replicas: ReplicaManager
  readonly links: LinkTable
  readonly events: ConsensusEvent[] = []
  /** By group. */
  readonly ledgers = new Map<string, Ledger>()

  constructor(label: string, place: HostLocation, store: Store, cluster: Cluster) {
    this.label = label
    this.place = place
    this.store = store
    const { host } = place.network
    this.links = new LinkTable({
      host,
      clock: place.clock,
      rng: place.rng,
      formats: ['messagepack'],
      limits: LIMITS,
      storeId: () => store.id,
      onEvent: () => {},
      onHeard: () => {}
    })
    this.replicas = new ReplicaManager({
      self: host.peer,
      clock: place.clock,
      random: () => place.rng.random(),
      links: {
        register: (handler) => this.links.register(watched(handler, host.peer, cluster)),
        to: this.#to,
        movedAt: (peer, protocol) => this.links.movedAt(peer, protocol)
      },
      store: () => store,
      marks: place.marks,
      maxFrame: cluster.setting.maxFrame ?? LIMITS.maxFrame,
      emit: (event) => this.events.push(event)
    })
  }

  readonly #to: LinkTable['to'] = (peer, protocol, lane) => this.links.to(peer, protocol, lane)

  get peer(): string {
    return this.place.network.host.peer
  }

  get replica(): Replica {
    return this.replicas.get(GROUP)!
  }

  get ledger(): Ledger {
    return this.ledgers.get(GROUP)!
  }

  get role(): string | undefined {
    return this.replicas.get(GROUP)?.status().role
  }
}

/** Hosts with real drivers, stores and links on an in-memory network and disks, under a virtual clock. */
export class Cluster implements AsyncDisposable {
  readonly world: World
  readonly hosts: Host[] = []
  readonly frames: Frame[] = []
  readonly setting: GroupSetting
  readonly #down = new Set<number>()

  constructor(setting: GroupSetting) {
    this.setting = setting
    this.world = new World({ latency: [1, 3], fragmentation: 0, ...setting })
  }

  static async of(count: number, setting: GroupSetting = {}): Promise<Cluster> {
    const cluster = new Cluster(setting)
    for (let i = 0; i < count; i++) await cluster.boot(i)
    await cluster.openAll(GROUP)
    return cluster
  }

  /** Opens a group on every running host. */
  async openAll(group: string): Promise<void> {
    for (const i of this.hosts.keys()) if (!this.#down.has(i)) await this.open(i, group)
  }

  /** Restarts a host without opening its groups. */
  async boot(i: number): Promise<Host> {
    const label = 'abcdefgh'[i]!
    const place = await this.world.place(label)
    await place.network.host.start()
    const opened = place.disk === undefined ? undefined : openStore(place.disk)
    const store = opened === undefined ? createMemoryStore() : await this.run(opened)
    const host = new Host(label, place, store, this)
    this.hosts[i] = host
    this.#down.delete(i)
    for (const one of this.hosts) for (const other of this.hosts) introduce(one, other)
    return host
  }

  /** The initial voters. */
  get voters(): string[] {
    return this.hosts.slice(0, this.setting.voters ?? this.hosts.length).map(({ peer }) => peer)
  }

  async open(i: number, group = GROUP, voters = this.voters): Promise<Replica> {
    const host = this.hosts[i]!
    const state = new Ledger()
    const replica = await this.run(host.replicas.open(group, { voters, state, options: this.setting.options }))
    host.ledgers.set(group, state)
    return replica
  }

  /** Crashes the host first if it is running. */
  async restart(i: number): Promise<Replica> {
    if (!this.#down.has(i)) this.crash(i)
    await this.boot(i)
    return this.open(i)
  }

  crash(i: number): void {
    this.world.crash(this.hosts[i]!.label)
    this.#down.add(i)
  }

  disk(i: number): SimulatedDisk {
    return this.world.disks.get(this.hosts[i]!.label)!
  }

  run<T>(promise: Promise<T>): Promise<T> {
    return this.world.time.run(promise, 60_000)
  }

  /** Advances time until the condition holds. */
  async until(what: string, is: () => boolean): Promise<void> {
    for (let i = 0; i < 2_000; i++) {
      if (is()) return
      await this.world.time.advance(20)
    }
    throw new Error(`timed out waiting for ${what}`)
  }

  get living(): Host[] {
    return this.hosts.filter((_, i) => !this.#down.has(i))
  }

  /** Waits for a leader that all running hosts follow. */
  async leader(): Promise<Host> {
    let found: Host | undefined
    await this.until('a leader', () => {
      found = this.living.find(({ role }) => role === 'leader')
      return found !== undefined && found.replica.status().commit >= 1
    })
    return found!
  }

  indexOf(host: Host): number {
    return this.hosts.indexOf(host)
  }

  /** Proposes sequentially on the current leader. */
  async propose(...lines: string[]): Promise<Committed[]> {
    const leader = await this.leader()
    return this.run(Promise.all(lines.map((line) => leader.replica.propose(Buffer.from(line)))))
  }

  /** Waits until all running hosts have the same lines, of the given count. */
  async agree(count: number): Promise<string[]> {
    await this.until(`${count} lines everywhere`, () =>
      this.living.every(({ ledger }) => ledger.lines.length === count)
    )
    const [first] = this.living
    return first!.ledger.lines
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { replicas, links } of this.living) {
      replicas.stop()
      await this.run(links.stop())
    }
  }
}

function introduce(one: Host, other: Host): void {
  if (one !== other) one.place.network.host.learn(other.peer, other.place.network.host.addresses())
}

/** Wraps a handler to record the frames that it receives. */
function watched(handler: LinkHandler, to: string, cluster: Cluster): LinkHandler {
  return {
    protocol: handler.protocol,
    lanes: handler.lanes,
    ...(handler.counted && { counted: handler.counted }),
    frame: (link, kind, body) => {
      cluster.frames.push({ from: link.peer, to, kind })
      handler.frame(link, kind, body)
    },
    closed: (link, error) => handler.closed?.(link, error)
  }
}
