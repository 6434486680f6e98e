import { MeshError } from '../../protocols/errors.ts'
import { assemble } from '../node/assemble.ts'
import { type NodeOptions, resolveConfig } from '../node/config/config.ts'
import type { Node } from '../node/node.ts'
import { openTracer } from '../node/tracing/open.ts'
import { markRestored } from '../runtime/consensus/restore-marker.ts'
import { repairDisk } from '../runtime/storage/integrity.ts'
import type { DiskConditions, DiskSnapshot, SimulatedDisk } from './disk.ts'
import type { Conditions } from './medium.ts'
import { checkDuration, checkMeshOptions } from './options.ts'
import type { Trace } from './trace.ts'
import { Waits } from './waits.ts'
import { watchNode } from './watched-node.ts'
import { World } from './world.ts'

/** What `createNode` takes, less what the simulation itself decides. */
export type SimulatedNodeOptions = Omit<
  NodeOptions,
  'dataDir' | 'listen' | 'bootstrap' | 'transports' | 'start' | 'controlPlane'
>

export interface MeshOptions extends Partial<Conditions> {
  /** How many, or what each is told: `[{ name: 'a', region: 'eu' }, …]`. Default names: `'node-0'`, `'node-1'`, … */
  nodes: number | readonly SimulatedNodeOptions[]
  /** Which of them are the voters of the control plane, by their index. Default: there is none. */
  controlPlane?: { voters: readonly number[] }
  /** Default 1. All chance follows from it. */
  seed?: number
  /** Whether `createMesh` waits until everybody knows everybody. Default true. */
  ready?: boolean
  /** Whether nodes exchange small real-time messages by datagram. Default false. */
  datagrams?: boolean
  /**
   * Gives each node a disk that outlives its crashes, less what was not synced; true: one without faults. Default: none,
   * so that a node forgets with its life, as without `dataDir`.
   */
  disks?: boolean | Partial<DiskConditions>
}

export interface RunOptions {
  /** Virtual ms after which `run` gives up with `ERR_TIMEOUT`. Default 60,000: a guess at more than any default time-out. */
  limit?: number
}

const LIMIT = 60_000
/** Of each host: the simulation gives it an address of its own. */
const DATAGRAMS = '0.0.0.0:4002'

/**
 * Nodes of production over a network in memory, under a virtual clock. Time passes while `advance` says so, and by itself,
 * as fast as it can, while a call on a node or on what it handed out is pending; else it stands still. What the caller
 * goes on with runs at the virtual moment at which its call settled. Throws `ERR_CONFIG` naming the key.
 *
 * What a handler awaits lets no time pass by itself: it moves with the time of others. What it awaits of the real world
 * takes no virtual time, and virtual time does not wait for it: a handler that is to take its time awaits `sleep`.
 *
 * A reader that waits for a message or an event keeps time going for 60 virtual seconds in which nothing came, any call
 * for an hour of them in which none was made or ended: then it waits until something else moves. A script is repeatable
 * as long as it awaits nothing of the real world while something of the mesh is pending.
 *
 * @example
 * await using mesh = await createMesh({ nodes: 5, seed: 42, latency: [1, 20], loss: 0.01 })
 * const [a, b] = mesh.nodes
 * await b.agent('worker', { handle: { add: async ({ data }) => data.x + data.y } })
 * const caller = await a.agent('caller')
 * const reply = await caller.request('worker', { x: 1, y: 2 }, { type: 'add' })
 * mesh.partition([0, 1], [2, 3, 4]); await mesh.advance(10_000); mesh.heal()
 */
export async function createMesh(options: MeshOptions): Promise<Mesh> {
  checkMeshOptions(options)
  const { nodes, ready = true, disks = false, datagrams = false, controlPlane, ...conditions } = options
  const settings = typeof nodes === 'number' ? Array.from({ length: nodes }, () => ({})) : nodes
  const world = new World({ ...conditions, disks: disks === true ? {} : disks || undefined })
  const voters = (controlPlane?.voters ?? []).map(async (i) => (await world.identity(label(i))).peer)
  const transports = {
    ...(conditions.transports?.includes('quic') && { quic: true }),
    ...(datagrams && { datagram: { listen: DATAGRAMS } })
  }
  const mesh = new Mesh(world, settings, await Promise.all(voters), transports)
  for (const i of settings.keys()) await mesh.restart(i)
  if (ready) await mesh.run(Promise.all(mesh.nodes.map((node) => node.ready({ peers: settings.length - 1 }))))
  return mesh
}

/** Nodes are known by their index. */
export class Mesh implements AsyncDisposable {
  /** The node at each index, in its present life. */
  readonly nodes: Node[] = []
  readonly #world: World
  readonly #waits: Waits
  readonly #settings: SimulatedNodeOptions[]
  /** PeerIds of the control plane's. */
  readonly #voters: readonly string[]
  readonly #transports: NodeOptions['transports']
  readonly #addresses = new Map<number, string>()

  constructor(
    world: World,
    settings: readonly SimulatedNodeOptions[],
    voters: readonly string[],
    transports: NodeOptions['transports']
  ) {
    this.#world = world
    this.#waits = new Waits(world.time)
    this.#settings = [...settings]
    this.#voters = voters
    this.#transports = transports
  }

  /** Virtual ms since the mesh was created. */
  get now(): number {
    return this.#world.time.now
  }

  /** Everything that crossed the network: the same seed and the same calls give the same lines. */
  get trace(): Trace {
    return this.#world.trace
  }

  /** Lets exactly `ms` of virtual time pass, whatever is pending. Rejects with `ERR_CONFIG`, also while another advances. */
  async advance(ms: number): Promise<void> {
    checkDuration(ms)
    return this.#world.time.advance(ms)
  }

  /** Resolves when `ms` of virtual time have passed, whatever moved it: what a handler that takes time awaits. */
  sleep(ms: number): Promise<void> {
    return this.#waits.follow(this, 'part', this.#world.sleep(ms))
  }

  /**
   * Lets time pass until the promise settles: for a promise that is no call of a node, or to bound it. Throws `ERR_TIMEOUT`
   * after `limit` virtual ms.
   */
  run<T>(promise: Promise<T>, options: RunOptions = {}): Promise<T> {
    return this.#world.time.run(promise, options.limit ?? LIMIT)
  }

  /**
   * Cuts every connection between the groups, now and until `heal`; nodes that no group names keep theirs. What was
   * open stalls and is reset after `timeout`; dials fail with `ERR_PEER_UNREACHABLE`. Throws `ERR_CONFIG` for a node that
   * there is not.
   */
  partition(...groups: readonly (readonly number[])[]): void {
    for (const i of groups.flat()) this.#known(i)
    for (const [i, group] of groups.entries()) {
      for (const other of groups.slice(i + 1)) {
        for (const a of group) for (const b of other) this.#world.cut(label(a), label(b))
      }
    }
  }

  /** A one-way partition: drops traffic from one node to another until `heal`. */
  block(from: number, to: number): void {
    this.#known(from)
    this.#known(to)
    this.#world.block(label(from), label(to))
  }

  /** Moves a node's wall clock by `ms`, backwards if negative. The change outlasts restarts. */
  shiftClock(i: number, ms: number): void {
    this.#known(i)
    if (!Number.isFinite(ms)) {
      throw new MeshError('ERR_CONFIG', `shiftClock() takes a number of ms, not ${String(ms)}`, {
        details: { key: 'ms' }
      })
    }
    this.#world.shiftClock(label(i), ms)
  }

  /** Joins what partitions have cut. */
  heal(): void {
    for (const a of this.#settings.keys()) for (let b = 0; b < a; b++) this.#world.heal(label(a), label(b))
  }

  /**
   * All that is sent over a transport from now on takes so many times as long; `Infinity`: it never arrives. Transports stand beside
   * each other with the option `transports: ['tcp', 'quic']`.
   */
  detour(transport: 'tcp' | 'quic', times: number): void {
    this.#world.detour(transport, times)
  }

  /** Kills a node without a word. `silent` takes its machine too: its connections stay half-open until the time-out. */
  crash(i: number, options: { silent?: boolean } = {}): void {
    this.#known(i)
    this.#world.crash(label(i), options)
    this.#addresses.delete(i)
    if (this.nodes[i] !== undefined) this.#waits.forget(this.nodes[i])
  }

  /** What a node's disk is like, to be changed at any time. Throws `ERR_CONFIG` where the mesh has no disks. */
  disk(i: number): DiskConditions {
    return this.#disk(i).conditions
  }

  /** Copies a node's disk at this moment, as a volume snapshot does. */
  snapshot(i: number): DiskSnapshot {
    return this.#disk(i).snapshot()
  }

  /** Crashes a node and puts a snapshot on its disk. `restart` starts the node again. */
  restore(i: number, snapshot: DiskSnapshot): void {
    const disk = this.#disk(i)
    if (!(snapshot instanceof Map)) {
      throw new MeshError('ERR_CONFIG', 'restore() takes the result of snapshot()', { details: { key: 'snapshot' } })
    }
    if (this.#addresses.has(i)) this.crash(i)
    disk.restore(snapshot)
  }

  /** Starts another node with the identity of node `i` and a copy of its disk. Resolves with the new node's index. */
  async clone(i: number): Promise<number> {
    const copy = this.#settings.push(this.#known(i)) - 1
    this.#world.clone(label(i), label(copy))
    await this.restart(copy)
    return copy
  }

  /** Flips one stored bit on a node's disk, chosen by the seed. Returns the damaged file's path. */
  flipBit(i: number): string | undefined {
    return this.#disk(i).flipBit()
  }

  /** Crashes a node and repairs its disk as `phoenix data repair` does. `restart` starts the node again. */
  async repair(i: number): ReturnType<typeof repairDisk> {
    const disk = this.#disk(i)
    if (this.#addresses.has(i)) this.crash(i)
    const attached = disk.attach(this.#world.time.clock())
    await this.run(markRestored(attached.folder('groups')))
    return this.run(repairDisk(attached))
  }

  #disk(i: number): SimulatedDisk {
    this.#known(i)
    const disk = this.#world.disks.get(label(i))
    if (disk === undefined)
      throw new MeshError('ERR_CONFIG', 'the mesh has no disks: give it the option', { details: { key: 'disks' } })
    return disk
  }

  /** The next life of a node, under its old identity; one that still lives is crashed first. It replaces `nodes[i]`. */
  async restart(i: number): Promise<Node> {
    const settings = this.#known(i)
    if (this.#addresses.has(i)) this.crash(i)
    const { address, ...place } = await this.#world.place(label(i))
    const bootstrap = [...this.#addresses.values()]
    const given = { ...settings, bootstrap, transports: this.#transports, controlPlane: { voters: this.#voters } }
    const config = resolveConfig({ name: label(i), ...given })
    // What is loaded takes no virtual time.
    const tracer = await openTracer(config, place)
    const node = watchNode(await this.run(assemble(config, { ...place, tracer })), this.#waits)
    this.#addresses.set(i, address)
    this.nodes[i] = node
    return node
  }

  /** Stops all nodes that live. */
  async stop(): Promise<void> {
    const living = [...this.#addresses.keys()].flatMap((i) => this.nodes[i] ?? [])
    this.#addresses.clear()
    try {
      await this.run(Promise.all(living.map((node) => node.stop({ drain: false }))))
    } finally {
      for (const owner of [...living, this]) this.#waits.forget(owner)
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }

  #known(i: number): SimulatedNodeOptions {
    const settings = this.#settings[i]
    if (settings === undefined)
      throw new MeshError('ERR_CONFIG', `the mesh has no node ${i}`, { details: { key: 'nodes' } })
    return settings
  }
}

function label(i: number): string {
  return `node-${i}`
}
