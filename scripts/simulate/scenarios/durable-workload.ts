/** A workload of durable messages between nodes that can crash at any time and lose their unsynced writes. */

import type { Agent } from '../../../src/agent/agent.ts'
import type { Receipt, SendOptions } from '../../../src/messaging/types.ts'
import type { Node } from '../../../src/node/node.ts'
import type { DiskConditions } from '../../../src/testing/disk.ts'
import type { Mesh, MeshOptions, SimulatedNodeOptions } from '../../../src/testing/index.ts'
import { FaultInjector } from '../fault-injector.ts'
import type { SimulationRun } from '../simulation-run.ts'
import type { TrackedPromise } from '../tracked-promise.ts'

/** The payload, which identifies a message. */
export interface Note {
  number: number
  /** Whether the handler rejects it permanently while faults last. */
  poison: boolean
}

/** A message and the outcome that its sender observed. */
export interface SentMessage {
  readonly note: Note
  readonly from: number
  readonly life: Node
  readonly options: SendOptions
  readonly sent: TrackedPromise<Receipt>
  /** Observed only while the sending incarnation is up. */
  receipt: Receipt | undefined
  settled: TrackedPromise<Receipt> | undefined
}

export interface DurableWorkloadOptions {
  /** Options for every node. `conditions` configures the simulated mesh. */
  settings?: SimulatedNodeOptions
  conditions?: Pick<MeshOptions, 'clockSkew'>
  /** Registers the `worker` agent on node `i`. */
  host(i: number, node: Node, lives: () => boolean): Promise<Agent>
  options(): SendOptions
  /** Called when a live sender receives a final receipt. */
  heard?(sentMessage: SentMessage, receipt: Receipt): void
  /** Called with a live sender on each burst. */
  meanwhile?(sender: Node): void
}

/** Probabilities of a disk fault and a crash per burst, and of a poison message. */
const DISK_FAULT = 0.2
const CRASH = 0.35
const POISON = 0.03
/** Maximum messages per burst. */
const BURST = 12

export class DurableWorkload {
  readonly mesh: Mesh
  readonly sentMessages: SentMessage[] = []
  readonly senders: readonly number[]
  readonly members: readonly number[]
  readonly workers: (Agent | undefined)[] = []
  readonly #sim: SimulationRun
  readonly #options: DurableWorkloadOptions
  readonly #storm: FaultInjector
  readonly #agents: (Agent | undefined)[] = []

  private constructor(sim: SimulationRun, mesh: Mesh, senders: number, nodes: number, options: DurableWorkloadOptions) {
    this.#sim = sim
    this.mesh = mesh
    this.#options = options
    const all = Array.from({ length: nodes }, (_, i) => i)
    this.senders = all.slice(0, senders)
    this.members = all.slice(senders)
    this.#storm = new FaultInjector(sim, mesh, { nodes, victims: all, together: [], revive: (i) => this.#people(i) })
  }

  static async open(sim: SimulationRun, options: DurableWorkloadOptions): Promise<DurableWorkload> {
    const { chance } = sim
    const senders = 1 + chance.below(2)
    const nodes = senders + 1 + chance.below(3)
    const syncLatency = chance.pick([
      [0.2, 2],
      [1, 20]
    ] as const)
    const { settings = {}, conditions } = options
    const told = Array.from({ length: nodes }, () => settings)
    const mesh = await sim.mesh({ nodes: told, ...sim.network(), ...conditions, disks: { syncLatency } })
    const exchange = new DurableWorkload(sim, mesh, senders, nodes, options)
    await mesh.run(Promise.all(mesh.nodes.map((_, i) => exchange.#people(i))))
    return exchange
  }

  /** Sends bursts during link failures, disk faults and crashes. Afterwards all nodes are healthy. */
  async trouble(ms: number): Promise<void> {
    await this.#storm.rage(ms, () => this.#burst())
  }

  post(): void {
    const { chance } = this.#sim
    const from = chance.pick(this.senders)
    const agent = this.#agents[from]
    if (!this.#storm.isUp(from) || agent === undefined) return
    const options = this.#options.options()
    const note: Note = { number: this.sentMessages.length, poison: chance.happens(POISON) }
    const what = `send ${note.number} from node-${from} ${JSON.stringify(options)}`
    const sending = agent.send('worker', note, options)
    const sent = this.#sim.watch(this.mesh, what, sending)
    const life = this.mesh.nodes[from]!
    const sentMessage: SentMessage = { note, from, life, options, sent, receipt: undefined, settled: undefined }
    this.sentMessages.push(sentMessage)
    const lives = this.#storm.lifeOf(from)
    const hear = (receipt: Receipt): void => {
      if (!lives()) return
      sentMessage.receipt ??= receipt
      if (receipt.status !== 'stored') this.#options.heard?.(sentMessage, receipt)
    }
    const follow = (receipt: Receipt): void => {
      hear(receipt)
      if (receipt.status !== 'stored') return
      sentMessage.settled = this.#sim.watch(this.mesh, `end of ${note.number}`, receipt.settled)
      receipt.settled.then(hear).catch(() => {})
    }
    sending.then(follow).catch(() => {})
  }

  /** Whether the incarnation that sent the message is still up. */
  hears({ from, life }: SentMessage): boolean {
    return this.mesh.nodes[from] === life && this.#storm.isUp(from)
  }

  /** Registers a node's agents, at start and after each restart. */
  async #people(i: number): Promise<void> {
    const node = this.mesh.nodes[i]!
    const lives = this.#storm.lifeOf(i)
    this.#agents[i] = this.workers[i] = undefined
    const sends = this.senders.includes(i)
    const agent = await (sends ? node.agent('sender') : this.#options.host(i, node, lives))
    // The node may have crashed or restarted meanwhile.
    if (!lives()) return
    if (sends) this.#agents[i] = agent
    else this.workers[i] = agent
  }

  async #burst(): Promise<void> {
    const { chance } = this.#sim
    const cure = chance.happens(DISK_FAULT) ? this.#sicken(chance.below(this.mesh.nodes.length)) : undefined
    for (let i = chance.below(BURST); i >= 0; i--) this.post()
    const sender = chance.pick(this.senders)
    if (this.#storm.isUp(sender)) this.#options.meanwhile?.(this.mesh.nodes[sender]!)
    if (chance.happens(CRASH)) {
      // Crash during a write or send, when guarantees are most likely to break.
      await this.mesh.advance(chance.between(0, chance.pick([2, 20, 100])))
      this.#sim.faults++
      const victims = chance.happens(0.1) ? this.mesh.nodes.keys() : [chance.below(this.mesh.nodes.length)]
      for (const victim of victims) this.#storm.crash(victim)
    } else await this.mesh.advance(chance.between(0, 100))
    cure?.()
  }

  /** Makes a disk full, read-only, or fail its syncs or writes. Returns a function that repairs it. */
  #sicken(i: number): () => void {
    const { chance } = this.#sim
    const disk = this.mesh.disk(i)
    const well = { ...disk }
    const share = chance.pick([0.1, 0.5, 1])
    const diskFault = chance.pick<Partial<DiskConditions>>([
      { syncFailure: share },
      { syncFailure: share },
      { writeFailure: share },
      { capacity: 0 },
      { readOnly: true }
    ])
    this.#sim.faults++
    this.#sim.note(this.mesh, `the disk of node-${i}: ${JSON.stringify(diskFault)}`)
    Object.assign(disk, diskFault)
    return () => {
      this.#sim.note(this.mesh, `the disk of node-${i} works again`)
      Object.assign(disk, well)
    }
  }
}
