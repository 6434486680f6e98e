/** Jobs and publications fill the voters' disks. The backlog must drain, and intake resume, with no operator. */

import type { Agent, MeshError, NodeEvent } from '../../../src/index.ts'
import { Mesh } from '../../../src/testing/mesh.ts'
import { seededRng } from '../../../src/testing/random.ts'
import { type HostSlot, World } from '../../../src/testing/world.ts'
import type { SimulationRun } from '../simulation-run.ts'
import type { Scenario } from './types.ts'

const VOTERS = [0, 1, 2]
const CLIENT = 3
const LIMIT_MS = 20_000
const REPLICATED = { durable: 'replicated' } as const
const POSITION = { ...REPLICATED, name: 'audit' } as const

type Kind = 'job' | 'publication'

/** Raft's messages are scaled down with the disks. */
class SmallWorld extends World {
  override async place(label: string): Promise<HostSlot> {
    const replicaOptions = { raft: { maxAppendBytes: 16_384, maxInflightBytes: 65_536 } }
    return Object.assign(await super.place(label), { replicaOptions })
  }
}

class FullDisks {
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #front: Agent
  /** The size of a majority's disks. */
  readonly #capacity: number
  readonly #data: Uint8Array
  readonly #events: [voter: number, event: NodeEvent][] = []
  /** The ids that were acknowledged and are not handled yet. */
  readonly #unhandled = new Set<string>()
  readonly #handled = new Set<string>()
  #sent = 0
  #gap: MeshError | undefined

  constructor(sim: SimulationRun, mesh: Mesh, front: Agent, capacity: number) {
    this.#sim = sim
    this.#mesh = mesh
    this.#front = front
    this.#capacity = capacity
    // Publications are compressed.
    this.#data = seededRng(`${sim.seed}`).bytes(Math.floor(capacity / sim.chance.between(40, 80)))
    for (const voter of VOTERS) void this.#listen(voter)
  }

  async play(): Promise<void> {
    const [sim, mesh] = [this.#sim, this.#mesh]
    const [kind, other] = sim.chance.pick<[Kind, Kind]>([
      ['job', 'publication'],
      ['publication', 'job']
    ])
    const small = sim.chance.happens(0.3) ? sim.chance.pick(VOTERS) : undefined
    if (small !== undefined) mesh.disk(small).capacity = this.#capacity / 2
    await mesh.run(mesh.nodes[CLIENT]!.ready({ peers: VOTERS.length }))
    const position = this.#front.subscribe('orders', POSITION)
    await mesh.run(position.ready)
    await mesh.run(position.close())
    await mesh.run(mesh.nodes[CLIENT]!.jobs.counts())
    await mesh.advance(1_000)

    if (sim.chance.happens(0.25)) {
      const { refusal } = await this.#fill('publication', 0.55, 'unread')
      sim.must(refusal === undefined, 'publications that no position needs make room', { refusal })
    }
    const { stored, refusal } = await this.#fill(kind, 1)
    const isExplained = refusal?.code === 'ERR_QUEUE_FULL' && /disks are too full/.test(refusal.message)
    sim.must(isExplained, 'the leader refuses new work before the disks are full, and says why', { refusal })
    // The refusal may be early, because the Raft logs of a burst take space for a moment.
    await mesh.advance(1_000)
    stored.push(...(await this.#fill(kind, 0.3)).stored)
    const share = (stored.length * this.#data.length) / this.#capacity
    sim.must(share > 0.27, "the backlog may use a majority's space", { share, refusal })
    await mesh.advance(600)
    const warned = this.#events.some(
      ([voter, event]) => voter !== small && 'phase' in event && event.phase === 'disk-low'
    )
    sim.must(warned, 'the voters warn of filling disks')
    await this.#disturb()
    await this.#fill(kind, 0.2)
    const repeated = await mesh.run(this.#send(kind, stored.at(-1)!))
    sim.must(repeated === undefined, 'a stored id gets its answer on full disks', { repeated })
    const sendOther = (): Promise<MeshError | undefined> => mesh.run(this.#send(other, 'other', new Uint8Array(100)))
    let blocked = await sendOther()
    // Until a restarted voter has announced its disk, the small one is part of the majority.
    if (blocked !== undefined && small !== undefined) blocked = await mesh.advance(1_500).then(sendOther)
    sim.must(blocked === undefined, 'one backlog leaves room for the other group', { blocked })

    await this.#work()
    await this.#drained()
    for (const next of [kind, other]) {
      const { refusal } = await this.#fill(next, 0.14)
      sim.must(refusal === undefined, 'intake resumes once the backlog has drained', { refusal })
      await this.#drained()
    }
    // At this scale a few messages fill the small voter's disk, so it may fail.
    const failed = this.#events.filter(
      ([voter, { kind }]) => voter !== small && /^(consensus|snapshot)-failed/.test(kind)
    )
    // Results are never refused, so a burst of them can make one voter repeat a snapshot.
    const isRare = failed.every(([voter, { kind }]) => kind === 'snapshot-failed' && voter === failed[0]![0])
    sim.must(isRare, 'a majority of the voters never finds its disk full', { failed })
    if (small !== undefined) await this.#rejoins(small)
  }

  async #listen(voter: number): Promise<void> {
    for await (const event of this.#mesh.nodes[voter]!.events()) this.#events.push([voter, event])
  }

  /** Resolves with the error, if any. */
  async #send(kind: Kind, id: string, data = this.#data, topic = 'orders'): Promise<MeshError | undefined> {
    const options = { ...REPLICATED, id }
    this.#sim.messages++
    try {
      await (kind === 'job' ? this.#front.send('worker', data, options) : this.#front.publish(topic, data, options))
    } catch (error) {
      return error as MeshError
    }
    if (topic === 'orders' && !this.#handled.has(id)) this.#unhandled.add(id)
    return undefined
  }

  /** Sends this share of the capacity in a burst, or until the first error. */
  async #fill(
    kind: Kind,
    share: number,
    topic?: string
  ): Promise<{ stored: string[]; refusal: MeshError | undefined }> {
    const stored: string[] = []
    let left = (share * this.#capacity) / this.#data.length
    let refusal: MeshError | undefined
    const lane = async (): Promise<void> => {
      while (refusal === undefined && left-- > 0) {
        const id = `${kind}-${this.#sent++}`
        const error = await this.#send(kind, id, this.#data, topic)
        if (error === undefined) stored.push(id)
        else refusal ??= error
      }
    }
    await this.#mesh.run(Promise.all(Array.from({ length: this.#sim.chance.pick([1, 2]) }, lane)))
    return { stored, refusal }
  }

  async #disturb(): Promise<void> {
    const [sim, mesh] = [this.#sim, this.#mesh]
    const crashed = sim.chance.pick([[], [sim.chance.pick(VOTERS)], VOTERS])
    // The full disks count too.
    sim.faults += VOTERS.length + crashed.length
    for (const voter of crashed) mesh.crash(voter)
    for (const voter of crashed) {
      await mesh.restart(voter)
      void this.#listen(voter)
    }
    await mesh.run(mesh.nodes[CLIENT]!.jobs.counts({ timeout: 50_000 }))
  }

  async #work(): Promise<void> {
    const [sim, mesh] = [this.#sim, this.#mesh]
    const result = new Uint8Array(sim.chance.pick([0, 0, this.#data.length]))
    const handled = (id: string): void => {
      this.#handled.add(id)
      this.#unhandled.delete(id)
    }
    let previous: Promise<unknown> = Promise.resolve()
    const receive = async ({ id }: { id: string }): Promise<Uint8Array> => {
      // Otherwise one report would carry results for a large part of these tiny disks.
      const turn = previous
      previous = turn.then(() => mesh.nodes[CLIENT]!.jobs.result('worker', id)).catch(() => {})
      await turn
      handled(id)
      return result
    }
    await mesh.run(mesh.nodes[CLIENT]!.agent('worker', { receive }))
    const read = async (): Promise<void> => {
      for await (const { id } of this.#front.subscribe('orders', POSITION)) handled(id)
    }
    read().catch((error: MeshError) => {
      if (error.code === 'ERR_GAP') this.#gap = error
    })
  }

  async #drained(): Promise<void> {
    const isDone = (): boolean => this.#unhandled.size === 0 || this.#gap !== undefined
    await this.#sim.until(this.#mesh, 'the backlog drains', isDone, () => ({ left: [...this.#unhandled] }), LIMIT_MS)
    this.#sim.must(this.#gap === undefined, 'nothing is evicted that a position has not read', { gap: this.#gap })
    // The last results and the position are committed a little later.
    await this.#mesh.advance(1_500)
  }

  async #rejoins(voter: number): Promise<void> {
    const mesh = this.#mesh
    const applied = (i: number): number[] => mesh.nodes[i]!.controlPlane().groups.map((group) => group.applied)
    const targets = applied((voter + 1) % VOTERS.length)
    mesh.disk(voter).capacity = 2 * this.#capacity
    const hasRejoined = (): boolean =>
      mesh.nodes[voter]!.controlPlane().groups.every(({ applied, recovery }, i) => applied >= targets[i]! && !recovery)
    await this.#sim.until(mesh, 'a voter rejoins once it has room', hasRejoined, () => ({ voter }), LIMIT_MS)
  }
}

export const fullDisks: Scenario = {
  name: 'full-disks',
  async play(sim) {
    const capacity = Math.floor(sim.chance.between(1, 1.5) * 2 ** 20)
    const disks = { syncLatency: [0.2, sim.chance.pick([2, 10])] as const }
    const latency = [0.2, sim.chance.pick([2, 10])] as const
    const world = new SmallWorld({ seed: sim.seed, disks, latency })
    const voters = await Promise.all(VOTERS.map(async (i) => (await world.identity(`node-${i}`)).peer))
    const mesh = sim.adopt(new Mesh(world, [{}, {}, {}, {}], voters, {}))
    for (const i of [...VOTERS, CLIENT]) await mesh.restart(i)
    for (const voter of VOTERS) mesh.disk(voter).capacity = capacity
    await new FullDisks(sim, mesh, await mesh.nodes[CLIENT]!.agent('front'), capacity).play()
  }
}
