/** A simulated consensus group that scenarios can back up, restore and recover. */

import type { Disk } from '../../../../src/base/ports.ts'
import { planRecovery } from '../../../../src/consensus/replica/recovery-plan.ts'
import { markRestored } from '../../../../src/consensus/replica/store/restore-marker.ts'
import type { KeyValueGroup, NodeEvent } from '../../../../src/index.ts'
import { FolderFiles } from '../../../../src/storage/folder/folder-files.ts'
import { openFolder } from '../../../../src/storage/folder/open-folder.ts'
import type { Store } from '../../../../src/storage/types.ts'
import type { SimulatedDisk } from '../../../../src/testing/disk.ts'
import { Mesh } from '../../../../src/testing/mesh.ts'
import { seededRng } from '../../../../src/testing/random.ts'
import { World, type WorldOptions } from '../../../../src/testing/world.ts'

export const GROUP = 'config'

/** File contents by path. */
type Backup = ReadonlyMap<string, Uint8Array>

/** A simulated group, with the actions that an operator takes on its data folders. Nodes are known by index. */
export class OperatedGroup implements AsyncDisposable {
  readonly mesh: Mesh
  readonly groups: KeyValueGroup[] = []
  /** The events of each node's current run. */
  readonly events: NodeEvent[][] = []
  /** The founders are the first nodes. The other nodes are clients. */
  readonly voters: readonly number[]
  readonly #world: World
  #restores = 0

  private constructor(voters: number, clients: number, options: WorldOptions) {
    this.#world = new World({ disks: {}, ...options })
    this.voters = Array.from({ length: voters }, (_, i) => i)
    this.mesh = new Mesh(this.#world, new Array(voters + clients).fill({}), [], {})
  }

  static async start(voters: number, clients: number, options: WorldOptions = {}): Promise<OperatedGroup> {
    const site = new OperatedGroup(voters, clients, options)
    for (let i = 0; i < voters + clients; i++) await site.mesh.restart(i)
    for (const node of site.mesh.nodes) await node.ready({ peers: voters + clients - 1, timeout: 60_000 })
    for (const i of site.mesh.nodes.keys()) await site.#open(i)
    return site
  }

  peers(nodes = this.voters): string[] {
    return nodes.map((i) => String(this.mesh.nodes[i]!.peerId))
  }

  async restart(...nodes: readonly number[]): Promise<void> {
    for (const i of nodes) {
      await this.mesh.restart(i)
      await this.#open(i)
    }
  }

  disk(i: number): SimulatedDisk {
    return this.#world.disks.get(`node-${i}`)!
  }

  crash(...nodes: readonly number[]): void {
    for (const i of nodes) this.mesh.crash(i)
  }

  /** Stops the node, copies its folder and starts it again. */
  async backup(i: number): Promise<Backup> {
    this.crash(i)
    const files = this.mesh.snapshot(i)
    await this.restart(i)
    return files
  }

  /** Stops the node and rolls its volume back to a snapshot, which the node cannot notice by itself. */
  async copyBack(i: number, backup: Backup): Promise<void> {
    this.crash(i)
    this.mesh.restore(i, backup)
  }

  /** Stops the node and replaces its folder, as `phoenix data restore` does. */
  async restore(i: number, backup: Backup): Promise<void> {
    await this.copyBack(i, backup)
    await this.offline(i, (_, marks) => markRestored(marks, `restore-${++this.#restores}`))
  }

  /** Stops the node and does what `phoenix consensus recover` does. */
  recover(i: number): Promise<void> {
    return this.offline(i, async (store, marks) => {
      const plan = await planRecovery(store, marks, GROUP, this.peers([i])[0]!)
      await plan.confirm()
    })
  }

  /** Stops the node and opens its store. */
  async offline(i: number, use: (store: Store, marks: Disk) => Promise<void>): Promise<void> {
    this.crash(i)
    const root = this.#root(i)
    const folder = new FolderFiles(root, root.folder('groups'))
    const peer = this.peers([i])[0]!
    const rng = seededRng(`${peer}/offline/${this.mesh.now}`)
    const { store, marks, close } = await this.mesh.run(openFolder({ folder, peer, rng, markRestored }))
    await this.mesh.run(use(store, marks).finally(close))
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.mesh.stop()
  }

  async #open(i: number): Promise<void> {
    const node = this.mesh.nodes[i]!
    const events: NodeEvent[] = []
    this.events[i] = events
    void collect(node.events(), events)
    this.groups[i] = await node.consensus(GROUP, { voters: this.peers() })
  }

  #root(i: number): Disk {
    return this.disk(i).attach(this.#world.time.clock(0))
  }
}

export async function collect<T>(source: AsyncIterable<T>, items: T[]): Promise<void> {
  for await (const item of source) items.push(item)
}
