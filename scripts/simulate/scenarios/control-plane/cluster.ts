/** Simulated nodes that each hold a small companion group, for checking the control plane. */

import { ANNOUNCEMENT_KEY, type Announcement } from '../../../../protocols/consensus/announcement.ts'
import type { CompanionLocator } from '../../../../src/consensus/companion-types.ts'
import type { Replica } from '../../../../src/consensus/replica/replica.ts'
import type { Outcome, ReplicaOptions, Replicated } from '../../../../src/consensus/replica/types.ts'
import type { Node, NodeEvent, NodeOptions } from '../../../../src/index.ts'
import { MeshNode } from '../../../../src/node/mesh-node.ts'
import { ReadinessTracker } from '../../../../src/node/readiness.ts'
import { Services } from '../../../../src/node/services.ts'
import { resolveSimulatedConfig } from '../../../../src/testing/node-config.ts'
import { World, type WorldOptions } from '../../../../src/testing/world.ts'

const COMPANION = 'notes'

/** The companion's state: a list of strings. */
class Notes implements Replicated {
  readonly applied = undefined
  readonly version = 1
  list: string[] = []

  apply(data: Uint8Array): Outcome {
    return { ok: true, value: this.list.push(Buffer.from(data).toString()) }
  }

  query(): readonly string[] {
    return this.list
  }

  capture(): Uint8Array[] {
    return [Buffer.from(JSON.stringify(this.list))]
  }

  restore(bytes: Uint8Array): void {
    this.list = JSON.parse(Buffer.from(bytes).toString())
  }
}

export interface ClusterNode {
  readonly label: string
  readonly peer: string
  readonly address: string
  readonly node: Node
  readonly services: Services
  readonly readiness: ReadinessTracker
  readonly locator: CompanionLocator
  readonly notes: Notes
  /** The `control-plane` events of this incarnation. */
  readonly events: Extract<NodeEvent, { kind: 'control-plane' }>[]
  /** Set once the companion's replica has started. */
  replica: Replica | undefined
  /** What the companion's `isComplete()` returns. */
  complete: boolean
}

export interface StartOptions extends NodeOptions {
  /** Default true. */
  disk?: boolean
  /** Default true. */
  complete?: boolean
  replicaOptions?: Partial<ReplicaOptions>
}

export class Cluster implements AsyncDisposable {
  readonly world: World
  /** The running nodes, by label. */
  readonly nodes = new Map<string, ClusterNode>()
  /** Called when a node changes its announcement, before any other node can know. */
  onAnnounce: (label: string, announcement: Announcement, peer: string) => void = () => {}

  constructor(options: WorldOptions = {}) {
    this.world = new World({ disks: {}, ...options })
  }

  async peerOf(label: string): Promise<string> {
    return (await this.world.identity(label)).peer
  }

  /** Starts or restarts a node. By default it bootstraps from all running nodes. */
  async start(
    label: string,
    { disk = true, complete = true, replicaOptions = {}, ...options }: StartOptions = {}
  ): Promise<ClusterNode> {
    const { address, ...place } = await this.world.place(label)
    const bootstrap = Array.from(this.nodes.values(), (other) => other.address)
    const config = resolveSimulatedConfig({ name: label, bootstrap, ...options }, disk)
    const services = new Services(
      config,
      disk ? { ...place, replicaOptions } : { ...place, disk: undefined, marks: undefined }
    )
    const set = services.membership.set.bind(services.membership)
    services.membership.set = (key, value) => {
      if (key === ANNOUNCEMENT_KEY) this.onAnnounce(label, value as Announcement, services.host.peer)
      return set(key, value)
    }
    const notes = new Notes()
    const started = (replica: Replica): void => {
      one.replica = replica
    }
    const open = async () => ({ state: notes, started, isComplete: () => one.complete })
    const locator = services.consensus.addCompanion({ name: COMPANION, options: {}, open })
    const node = new MeshNode(config, services, undefined)
    const { peer } = services.host
    const one: ClusterNode = {
      label,
      peer,
      address,
      node,
      services,
      readiness: new ReadinessTracker(services),
      locator,
      notes,
      events: [],
      replica: undefined,
      complete
    }
    void collectEvents(one)
    await this.run(node.start())
    one.readiness.started()
    this.nodes.set(label, one)
    return one
  }

  /** The body of the node's `/readyz`. */
  readiness(label: string): Promise<string> {
    return this.run(this.nodes.get(label)!.readiness.current())
  }

  crash(label: string): void {
    this.world.crash(label)
    this.nodes.delete(label)
  }

  /** Crashes a node and empties its disk. It keeps its identity. */
  wipe(label: string): void {
    this.crash(label)
    this.world.disks.delete(label)
  }

  async stop(label: string): Promise<void> {
    const { node } = this.nodes.get(label)!
    this.nodes.delete(label)
    await this.run(node.stop({ drain: false }))
  }

  /** The node that leads the companion group in the highest term. */
  get leader(): ClusterNode | undefined {
    const leaders = [...this.nodes.values()].filter(({ replica }) => replica?.status().role === 'leader')
    return leaders.sort((a, b) => b.replica!.status().term - a.replica!.status().term)[0]
  }

  /** Commits a note in the companion group. */
  async note(text: string): Promise<void> {
    await this.until('the companion has a leader', () => this.leader !== undefined)
    await this.run(this.leader!.replica!.propose(Buffer.from(text)))
  }

  run<T>(promise: Promise<T>): Promise<T> {
    return this.world.time.run(promise, 120_000)
  }

  advance(ms: number): Promise<void> {
    return this.world.time.advance(ms)
  }

  /** Advances virtual time until the condition holds. Throws after `limit` ms. */
  async until(what: string, condition: () => boolean, limit = 90_000): Promise<void> {
    for (let waited = 0; !condition(); waited += 100) {
      if (waited >= limit) throw new Error(`Not within ${limit} virtual ms: ${what}`)
      await this.advance(100)
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.run(Promise.all(Array.from(this.nodes.values(), ({ node }) => node.stop({ drain: false }))))
  }
}

async function collectEvents({ node, events }: ClusterNode): Promise<void> {
  for await (const event of node.events()) if (event.kind === 'control-plane') events.push(event)
}
