/** `createMesh`: runs real nodes in a deterministic simulation and injects faults. */

import { MeshError } from '../../protocols/errors.ts'
import { markRestored } from '../consensus/replica/store/restore-marker.ts'
import * as observing from '../monitoring/observer/index.ts'
import { assemble } from '../node/assemble.ts'
import type { NodeOptions } from '../node/config/config.ts'
import type { Node } from '../node/node.ts'
import { openTracer } from '../node/open-tracer.ts'
import { FolderFiles } from '../storage/folder/folder-files.ts'
import type { Damage } from '../storage/folder/integrity.ts'
import { repairFolder } from '../storage/folder/open-folder.ts'
import type { DiskConditions, DiskSnapshot, SimulatedDisk } from './disk.ts'
import type { LinkConditions, NetworkConditions } from './medium.ts'
import { resolveSimulatedConfig } from './node-config.ts'
import { checkDuration, checkLink, checkMeshOptions, checkMove } from './options.ts'
import { seededRng } from './random.ts'
import type { Trace } from './trace.ts'
import { Waits } from './waits.ts'
import { watchNode } from './watched-node.ts'
import { World } from './world.ts'

/** The options of `createNode`, without those that the simulation sets. */
export type SimulatedNodeOptions = Omit<
  NodeOptions,
  'dataDir' | 'listen' | 'bootstrap' | 'transports' | 'start' | 'controlPlane'
> & {
  /** `expect` needs `disks`. */
  controlPlane?: Omit<NonNullable<NodeOptions['controlPlane']>, 'voters'> | undefined
}

export interface MeshOptions extends Partial<NetworkConditions> {
  /**
   * The number of nodes, or each node's options: `[{ name: 'a', region: 'eu' }, …]`. Default names: `'node-0'`,
   * `'node-1'`, …
   */
  nodes: number | readonly SimulatedNodeOptions[]
  /** The indexes of the control plane's voters. Default: none. A node's own options may have `expect` instead. */
  controlPlane?: { voters: readonly number[] }
  /** Seeds every random choice. Default 1. */
  seed?: number
  /** Whether `createMesh` waits until every node knows all the others. Default true. */
  ready?: boolean
  /** Whether nodes exchange small real-time messages by datagram. Default false. */
  datagrams?: boolean
  /**
   * Gives each node a disk whose synced data survives crashes. `true` gives fault-free disks. By default nodes have no
   * disk, as without `dataDir`.
   */
  disks?: boolean | Partial<DiskConditions>
}

export interface RunOptions {
  /** Virtual ms after which `run` rejects with `ERR_TIMEOUT`. Default 60,000. */
  limit?: number
}

const RUN_LIMIT_MS = 60_000
/** A node bootstraps from the running nodes, or from this many of them. It reads its list again every 10 s. */
const MAX_BOOTSTRAP = 100
/** All hosts can bind the same port, because each has its own address. */
const DATAGRAMS = '0.0.0.0:4002'

/**
 * Creates production nodes on an in-memory network with a virtual clock. Throws `ERR_CONFIG` naming an invalid option.
 *
 * Time passes during `advance`. It also advances automatically, as fast as possible, while the test has a call pending
 * on a node or on an object that a node returned. The caller resumes at the virtual time at which its call settled.
 *
 * Calls made inside handlers do not advance time. Virtual time does not wait for real I/O or real timers, so use
 * `sleep` to simulate a slow handler.
 *
 * Automatic advance pauses after 60 virtual seconds if only readers are waiting and nothing arrives, and after one
 * virtual hour in which no call starts or ends. A test is repeatable if it awaits no real I/O while a mesh call is
 * pending.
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

/** A simulated mesh. Its methods identify nodes by index. */
export class Mesh implements AsyncDisposable {
  /** The current incarnation of each node. */
  readonly nodes: Node[] = []
  readonly #world: World
  readonly #waits: Waits
  readonly #settings: SimulatedNodeOptions[]
  /** PeerIds of the control plane's voters. */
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

  /** A log of all network traffic. The same seed and the same calls produce the same lines. */
  get trace(): Trace {
    return this.#world.trace
  }

  /**
   * Advances virtual time by exactly `ms`. Rejects with `ERR_CONFIG` if `ms` is invalid or another `advance` or `run`
   * is in progress.
   */
  async advance(ms: number): Promise<void> {
    checkDuration(ms)
    return this.#world.time.advance(ms)
  }

  /** Resolves after `ms` of virtual time. Use it in handlers to simulate work. */
  sleep(ms: number): Promise<void> {
    return this.#waits.follow(this, 'part', this.#world.sleep(ms))
  }

  /**
   * Advances time until the promise settles. Use it for promises that do not come from a node, or to set a limit.
   * Rejects with `ERR_TIMEOUT` after `limit` virtual ms.
   */
  run<T>(promise: Promise<T>, options: RunOptions = {}): Promise<T> {
    return this.#world.time.run(promise, options.limit ?? RUN_LIMIT_MS)
  }

  /**
   * Blocks traffic between the groups until `heal`. Nodes in no group are unaffected. Open connections stall and are
   * reset after `timeout`, and dials fail with `ERR_PEER_UNREACHABLE`. Throws `ERR_CONFIG` for an unknown index.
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

  /**
   * Puts a node behind a link of its own, which all its connections share. The link applies from now on and outlasts
   * restarts. Each call replaces all its conditions, so `{}` removes it. Throws `ERR_CONFIG` naming an invalid option.
   */
  setLink(i: number, conditions: LinkConditions): void {
    this.#known(i)
    checkLink(conditions)
    this.#world.setLink(label(i), conditions)
  }

  /**
   * Makes a node's router forget its connections, as a restart of the router does. The node gets a reset and can dial
   * again. Its peers hear nothing, and keep their dead connections beside the new ones.
   */
  forgetConnections(i: number): void {
    this.#known(i)
    this.#world.forgetConnections(label(i))
  }

  /**
   * Moves a node to another network. It loses its connections as with `forgetConnections`, and dials to its old address
   * get no answer. The new network carries only `transports`, by default all. Datagrams are not affected.
   */
  changeAddress(i: number, options: Partial<Pick<NetworkConditions, 'transports'>> = {}): void {
    this.#known(i)
    checkMove(options)
    const address = this.#world.changeAddress(label(i), options.transports)
    if (this.#addresses.has(i)) this.#addresses.set(i, address)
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

  /** Removes all partitions. */
  heal(): void {
    for (const a of this.#settings.keys()) for (let b = 0; b < a; b++) this.#world.heal(label(a), label(b))
  }

  /**
   * Multiplies a transport's latency from now on. `Infinity` drops all its traffic. Use it with the option
   * `transports: ['tcp', 'quic']`.
   */
  detour(transport: 'tcp' | 'quic', times: number): void {
    this.#world.detour(transport, times)
  }

  /**
   * Kills a node without a graceful shutdown. `silent` simulates the loss of its machine: connections stay half-open
   * until the timeout.
   */
  crash(i: number, options: { silent?: boolean } = {}): void {
    this.#known(i)
    this.#world.crash(label(i), options)
    this.#addresses.delete(i)
    if (this.nodes[i] !== undefined) this.#waits.forget(this.nodes[i])
  }

  /**
   * Suspends a node until `resume`, as SIGSTOP or a long garbage collection does. Its timers and incoming data wait,
   * and its connections stay open. A handler's `mesh.sleep()` is not suspended.
   */
  pause(i: number): void {
    this.#known(i)
    this.#world.pause(label(i))
  }

  /** Ends a `pause`. The node then runs its overdue timers and reads the data that has arrived. */
  resume(i: number): void {
    this.#known(i)
    this.#world.resume(label(i))
  }

  /**
   * Returns a node's disk conditions, which may be changed at any time. Throws `ERR_CONFIG` if the mesh has no disks.
   */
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
  async repair(i: number): Promise<Damage[]> {
    const disk = this.#disk(i)
    if (this.#addresses.has(i)) this.crash(i)
    const attached = disk.attach(this.#world.time.clock())
    const folder = new FolderFiles(attached, attached.folder('groups'))
    const peer = String(this.nodes[i]!.peerId)
    const rng = seededRng(`${peer}/repair/${this.now}`)
    const damage = await this.run(repairFolder({ folder, peer, rng, markRestored }))
    // A simulated disk has the store at its root.
    return damage.map((found) => ({ ...found, file: found.file.replace(/^store\//, '') }))
  }

  #disk(i: number): SimulatedDisk {
    this.#known(i)
    const disk = this.#world.disks.get(label(i))
    if (disk === undefined)
      throw new MeshError('ERR_CONFIG', 'The mesh has no disks. Pass `disks: true` to createMesh().', {
        details: { key: 'disks' }
      })
    return disk
  }

  /** Restarts a node with the same identity and replaces `nodes[i]`. A running node is crashed first. */
  async restart(i: number): Promise<Node> {
    const settings = this.#known(i)
    if (this.#addresses.has(i)) this.crash(i)
    const { address, ...place } = await this.#world.place(label(i))
    const stride = Math.ceil(this.#addresses.size / MAX_BOOTSTRAP)
    const bootstrap = [...this.#addresses.values()].filter((_, at) => at % stride === 0)
    const controlPlane = { ...settings.controlPlane, voters: this.#voters }
    const given = { ...settings, bootstrap, transports: this.#transports, controlPlane }
    const config = resolveSimulatedConfig({ name: label(i), ...given }, place.disk !== undefined)
    // Load modules outside `run`, so that loading takes no virtual time.
    const tracer = await openTracer(config, place)
    const node = watchNode(await this.run(assemble(config, { ...place, tracer, observing })), this.#waits)
    this.#addresses.set(i, address)
    this.nodes[i] = node
    return node
  }

  /** Stops all running nodes. */
  async stop(): Promise<void> {
    const runningNodes = [...this.#addresses.keys()].flatMap((i) => this.nodes[i] ?? [])
    for (const i of this.#addresses.keys()) this.#world.resume(label(i))
    this.#addresses.clear()
    try {
      await this.run(Promise.all(runningNodes.map((node) => node.stop({ drain: false }))))
    } finally {
      for (const owner of [...runningNodes, this]) this.#waits.forget(owner)
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }

  #known(i: number): SimulatedNodeOptions {
    const settings = this.#settings[i]
    if (settings === undefined)
      throw new MeshError(
        'ERR_CONFIG',
        `The mesh has no node ${i}. Use an index from 0 to ${this.#settings.length - 1}.`,
        { details: { key: 'nodes' } }
      )
    return settings
  }
}

function label(i: number): string {
  return `node-${i}`
}
