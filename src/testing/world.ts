import { HostKey } from '../runtime/keys/host-key.ts'
import type { Clock, ConnectionTransport, Datagrams, Dice, Disk, Network } from '../runtime/ports.ts'
import { type Broadcasts, SimulatedBroadcast } from './broadcast.ts'
import type { Connection } from './connection.ts'
import { SimulatedRouting, type Tables } from './content-routing.ts'
import { SimulatedDatagrams, type Sockets } from './datagrams.ts'
import { seededDice } from './dice.ts'
import { type DiskConditions, SimulatedDisk } from './disk.ts'
import { SimulatedHost, type Surroundings } from './host.ts'
import { addressOf, createIdentity, type Identity } from './identity.ts'
import { type Conditions, DEFAULT_CONDITIONS, Medium, pairOf } from './medium.ts'
import { type MortalClock, Time } from './time.ts'
import { Trace } from './trace.ts'

/** What one life of one node is given of the world. */
export interface Place {
  network: Network
  identity: HostKey
  datagrams: Datagrams
  clock: Clock
  dice: Dice
  disk: Disk | undefined
  marks: Disk | undefined
}

/** Where a host can be dialled once it is started. */
export interface Residence extends Place {
  address: string
}

export type WorldOptions = Partial<Conditions> & {
  /** Default 1. Everything that happens by chance follows from it. */
  seed?: number
  /** What the disks are like; none of the hosts has one without it. */
  disks?: Partial<DiskConditions> | undefined
}

/** A network in memory under a virtual clock: hosts are named by their labels. */
export class World {
  readonly time = new Time()
  readonly trace = new Trace()
  /** By label; each outlives the lives of its host. */
  readonly disks = new Map<string, SimulatedDisk>()
  readonly #seed: number
  readonly #diskConditions: Partial<DiskConditions> | undefined
  readonly #surroundings: Surroundings & { connections: Map<string, Connection> }
  readonly #broadcasts: Broadcasts = new Map()
  readonly #tables: Tables = new Map()
  readonly #sockets: Sockets = new Map()
  readonly #residents = new Map<
    string,
    { identity: Identity; host?: SimulatedHost; clock?: MortalClock; lives: number }
  >()
  /** How far each host's wall clock was moved, in ms. */
  readonly #shifts = new Map<string, number>()

  constructor(options: WorldOptions = {}) {
    const { seed = 1, disks, ...conditions } = options
    this.#seed = seed
    this.#diskConditions = disks
    const { random } = seededDice(`${seed}/network`)
    const medium = new Medium(this.time, this.trace, random, { ...DEFAULT_CONDITIONS, ...conditions })
    this.#surroundings = { medium, hosts: new Map(), machines: new Map(), connections: new Map() }
  }

  /** A place for a new node, or, after a crash, for the next life of one that was here. */
  async place(label: string): Promise<Residence> {
    const former = this.#residents.get(label)
    const identity = former?.identity ?? (await this.identity(label))
    const lives = (former?.lives ?? 0) + 1
    const { clockSkew } = this.#surroundings.medium.conditions
    const clock = this.time.clock(clockSkew * (seededDice(`${this.#seed}/${label}/clock`).random() - 0.5))
    clock.shift(this.#shifts.get(label) ?? 0)
    const host = new SimulatedHost(this.#surroundings, identity, clock)
    const broadcast = new SimulatedBroadcast(host, this.#surroundings, this.#broadcasts)
    const routing = new SimulatedRouting(host, this.#surroundings, this.#tables)
    const datagrams = new SimulatedDatagrams(host, this.#surroundings.medium, this.#sockets)
    this.#residents.set(label, { identity, host, clock, lives })
    this.#surroundings.machines.set(label, host)
    this.#broadcasts.set(label, broadcast)
    this.#surroundings.hosts.set(identity.peer, host)
    this.#broadcasts.set(identity.peer, broadcast)
    this.#tables.set(identity.peer, routing)
    const dice = seededDice(`${this.#seed}/${label}/${lives}`)
    const disk = this.#diskOf(label)?.attach(clock)
    const marks = disk?.folder('groups')
    return {
      ...{ network: { host, broadcast, routing }, datagrams, clock, dice, disk, marks },
      identity: new HostKey(identity.secret),
      address: addressOf(identity)
    }
  }

  /** Who the host of that label is, or will be. */
  identity(label: string): Promise<Identity> {
    return createIdentity(label, seededDice(`${this.#seed}/${label}/identity`))
  }

  /** Gives a new host the identity of an existing one and a copy of its disk. */
  clone(from: string, label: string): void {
    this.#residents.set(label, { identity: { ...this.#residents.get(from)!.identity, label }, lives: 0 })
    this.#diskOf(label)?.restore(this.disks.get(from)!.snapshot())
  }

  shiftClock(label: string, ms: number): void {
    this.#shifts.set(label, (this.#shifts.get(label) ?? 0) + ms)
    this.#residents.get(label)?.clock?.shift(ms)
  }

  /** As `cut`, but traffic in the other direction still arrives until the connection is reset. */
  block(from: string, to: string): void {
    this.#surroundings.medium.block(from, to)
    for (const connection of this.#connectionsOf(from, to)) connection.stall()
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.time.at(this.time.now + ms, resolve))
  }

  /** Kills the process at once; `silent` takes the whole machine, so that nobody resets its connections. */
  crash(label: string, options: { silent?: boolean } = {}): void {
    this.trace.add(this.time.now, label, label, 'crash')
    this.#residents.get(label)?.host?.crash(options.silent ?? false)
    this.disks.get(label)?.crash()
  }

  /** All that is sent over a transport from now on takes so many times as long; infinite: it never arrives. */
  detour(transport: ConnectionTransport, times: number): void {
    this.#surroundings.medium.detours.set(transport, times)
  }

  /** Nothing gets through between the two: connections stall and are reset after the time-out, dials fail. */
  cut(a: string, b: string): void {
    if (!this.#surroundings.medium.setCut(a, b, true)) return
    for (const connection of this.#connectionsOf(a, b)) connection.stall()
  }

  heal(a: string, b: string): void {
    if (!this.#surroundings.medium.setCut(a, b, false)) return
    for (const connection of this.#connectionsOf(a, b)) connection.recover()
  }

  #diskOf(label: string): SimulatedDisk | undefined {
    if (this.#diskConditions === undefined) return undefined
    let disk = this.disks.get(label)
    if (disk === undefined) {
      disk = new SimulatedDisk(seededDice(`${this.#seed}/${label}/disk`).random, this.#diskConditions)
      disk.onWrite = (path, bytes) => this.trace.add(this.time.now, label, label, 'write', path, bytes)
      this.disks.set(label, disk)
    }
    return disk
  }

  #connectionsOf(a: string, b: string): Connection[] {
    const { medium, connections } = this.#surroundings
    return medium.conditions.transports.flatMap((over) => connections.get(`${over} ${pairOf(a, b)}`) ?? [])
  }
}
