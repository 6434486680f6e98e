/** The simulated environment below the nodes: hosts, network, disks and virtual time. */

import type { Clock, ConnectionTransport, Datagrams, Disk, Network, RandomSource } from '../base/ports.ts'
import { JobReplica } from '../jobs/replica/job-replica.ts'
import { TopicReplica } from '../pubsub/replicated/leader/topic-replica.ts'
import { HostKey } from '../security/keys/host-key.ts'
import { type Broadcasts, SimulatedBroadcast } from './broadcast.ts'
import type { SimulatedConnection } from './connection.ts'
import { SimulatedRouting, type Tables } from './content-routing.ts'
import { SimulatedDatagrams, type Sockets } from './datagrams.ts'
import { type DiskConditions, SimulatedDisk } from './disk.ts'
import { type HostEnvironment, SimulatedHost } from './host.ts'
import { addressOf, createIdentity, type Identity } from './identity.ts'
import { DEFAULT_CONDITIONS, type LinkConditions, Medium, type NetworkConditions, pairOf } from './medium.ts'
import { seededRng } from './random.ts'
import { SimulatedRejoining } from './rejoining.ts'
import { type StoppableClock, VirtualTime } from './time.ts'
import { Trace } from './trace.ts'

/** The platform services for one incarnation of a node. */
export interface HostLocation {
  network: Network
  identity: HostKey
  datagrams: Datagrams
  clock: Clock
  rng: RandomSource
  disk: Disk | undefined
  marks: Disk | undefined
}

/** Adds the address at which the host can be dialled once started. */
export interface HostSlot extends HostLocation {
  /** Virtual time cannot wait for an import. */
  readonly jobReplica: typeof JobReplica
  readonly topicReplica: typeof TopicReplica
  address: string
}

export type WorldOptions = Partial<NetworkConditions> & {
  /** Seeds every random choice. Default 1. */
  seed?: number
  /** Disk conditions. Hosts have no disks if this is omitted. */
  disks?: Partial<DiskConditions> | undefined
}

/** Hosts are identified by label. */
export class World {
  readonly time = new VirtualTime()
  readonly trace = new Trace()
  /** Disks by host label. They survive restarts. */
  readonly disks = new Map<string, SimulatedDisk>()
  readonly #seed: number
  readonly #diskConditions: Partial<DiskConditions> | undefined
  readonly #environment: HostEnvironment & { connections: Map<string, SimulatedConnection> }
  readonly #broadcasts: Broadcasts = new Map()
  readonly #tables: Tables = new Map()
  readonly #rejoinings = new Map<string, SimulatedRejoining>()
  readonly #sockets: Sockets = new Map()
  readonly #hostsByLabel = new Map<
    string,
    { identity: Identity; host?: SimulatedHost; clock?: StoppableClock; incarnations: number }
  >()
  /** How far each host's wall clock was moved, in ms. */
  readonly #shifts = new Map<string, number>()

  constructor(options: WorldOptions = {}) {
    const { seed = 1, disks, ...conditions } = options
    this.#seed = seed
    this.#diskConditions = disks
    const { random } = seededRng(`${seed}/network`)
    const medium = new Medium(this.time, this.trace, random, { ...DEFAULT_CONDITIONS, ...conditions })
    this.#environment = { medium, hosts: new Map(), machines: new Map(), connections: new Map() }
  }

  /** Creates the platform services for a new node, or for the next incarnation of a crashed one. */
  async place(label: string): Promise<HostSlot> {
    const former = this.#hostsByLabel.get(label)
    const identity = former?.identity ?? (await this.identity(label))
    const incarnations = (former?.incarnations ?? 0) + 1
    const { clockSkew } = this.#environment.medium.conditions
    const clock = this.time.clock(clockSkew * (seededRng(`${this.#seed}/${label}/clock`).random() - 0.5))
    clock.shift(this.#shifts.get(label) ?? 0)
    const host = new SimulatedHost(this.#environment, identity, clock)
    const broadcast = new SimulatedBroadcast(host, this.#environment, this.#broadcasts)
    const routing = new SimulatedRouting(host, this.#environment, this.#tables)
    const datagrams = new SimulatedDatagrams(host, this.#environment.medium, this.#sockets)
    this.#hostsByLabel.set(label, { identity, host, clock, incarnations })
    this.#environment.machines.set(label, host)
    this.#broadcasts.set(label, broadcast)
    this.#environment.hosts.set(identity.peer, host)
    this.#broadcasts.set(identity.peer, broadcast)
    this.#tables.set(identity.peer, routing)
    const rng = seededRng(`${this.#seed}/${label}/${incarnations}`)
    const disk = this.#diskOf(label)?.attach(clock)
    const marks = disk?.folder('groups')
    return {
      network: { host, broadcast, routing, rejoining: new SimulatedRejoining(host, this.#rejoinings) },
      datagrams,
      clock,
      rng,
      disk,
      marks,
      jobReplica: JobReplica,
      topicReplica: TopicReplica,
      identity: new HostKey(identity.secret),
      address: addressOf(identity, this.#environment.medium.moves(label))
    }
  }

  /** Derives a host's identity from the seed and its label. */
  identity(label: string): Promise<Identity> {
    return createIdentity(label, seededRng(`${this.#seed}/${label}/identity`))
  }

  /** Gives a new host the identity of an existing one and a copy of its disk. */
  clone(from: string, label: string): void {
    this.#hostsByLabel.set(label, { identity: { ...this.#hostsByLabel.get(from)!.identity, label }, incarnations: 0 })
    this.#diskOf(label)?.restore(this.disks.get(from)!.snapshot())
  }

  /** Makes the address `/memory/<name>` lead to a host's current incarnation, as a DNS record does. */
  alias(name: string, label: string): void {
    const { machines } = this.#environment
    machines.set(name, machines.get(label)!)
  }

  shiftClock(label: string, ms: number): void {
    this.#shifts.set(label, (this.#shifts.get(label) ?? 0) + ms)
    this.#hostsByLabel.get(label)?.clock?.shift(ms)
  }

  /** As `cut`, but traffic in the other direction still arrives until the connection is reset. */
  block(from: string, to: string): void {
    this.#environment.medium.block(from, to)
    for (const connection of this.#connectionsOf(from, to)) connection.stall()
  }

  /** Replaces the conditions of a host's own link. */
  setLink(label: string, conditions: LinkConditions): void {
    this.#environment.medium.setLink(label, conditions)
  }

  /** Resets a host's connections without telling its peers. */
  forgetConnections(label: string): void {
    this.trace.add(this.time.now, label, label, 'forget')
    this.#hostsByLabel.get(label)?.host?.forgetConnections()
  }

  /** Moves a host to a network that carries `transports`, by default all. Returns its new address. */
  changeAddress(label: string, transports?: readonly ConnectionTransport[]): string {
    const { medium } = this.#environment
    medium.move(label, transports)
    this.forgetConnections(label)
    const { host, identity } = this.#hostsByLabel.get(label)!
    if (host?.online) host.whenRunning(() => host.onNetworkChange())
    return addressOf(identity, medium.moves(label))
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.time.at(this.time.now + ms, resolve))
  }

  /** Kills a host immediately. With `silent`, its peers receive no connection reset. */
  crash(label: string, options: { silent?: boolean } = {}): void {
    this.trace.add(this.time.now, label, label, 'crash')
    this.#hostsByLabel.get(label)?.host?.crash(options.silent ?? false)
    this.disks.get(label)?.crash()
  }

  /** Suspends a host's timers and input. Its connections stay open, and dials to it time out. */
  pause(label: string): void {
    this.trace.add(this.time.now, label, label, 'pause')
    this.#hostsByLabel.get(label)?.clock?.pause()
  }

  resume(label: string): void {
    const clock = this.#hostsByLabel.get(label)?.clock
    if (!clock?.paused) return
    this.trace.add(this.time.now, label, label, 'resume')
    clock.resume()
  }

  /** Multiplies a transport's latency from now on. Infinity drops all its traffic. */
  detour(transport: ConnectionTransport, times: number): void {
    this.#environment.medium.detours.set(transport, times)
  }

  /** Partitions two hosts. Dials fail, and connections stall until the timeout resets them. */
  cut(a: string, b: string): void {
    if (!this.#environment.medium.setCut(a, b, true)) return
    for (const connection of this.#connectionsOf(a, b)) connection.stall()
  }

  heal(a: string, b: string): void {
    if (!this.#environment.medium.setCut(a, b, false)) return
    for (const connection of this.#connectionsOf(a, b)) connection.recover()
  }

  #diskOf(label: string): SimulatedDisk | undefined {
    if (this.#diskConditions === undefined) return undefined
    let disk = this.disks.get(label)
    if (disk === undefined) {
      disk = new SimulatedDisk(seededRng(`${this.#seed}/${label}/disk`).random, this.#diskConditions)
      disk.onWrite = (path, bytes) => this.trace.add(this.time.now, label, label, 'write', path, bytes)
      this.disks.set(label, disk)
    }
    return disk
  }

  #connectionsOf(a: string, b: string): SimulatedConnection[] {
    const { medium, connections } = this.#environment
    return medium.conditions.transports.flatMap((over) => connections.get(`${over} ${pairOf(a, b)}`) ?? [])
  }
}
