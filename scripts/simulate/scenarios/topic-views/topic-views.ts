import type { MeshError } from '../../../../protocols/errors.ts'
import type { Agent } from '../../../../src/agent/agent.ts'
import type { SubscribeOptions, Subscription } from '../../../../src/pubsub/common/types.ts'
import type { Mesh } from '../../../../src/testing/index.ts'
import { HEALTHY_LOSS, type SimulationRun } from '../../simulation-run.ts'
import type { Scenario } from '../types.ts'
import { History, type Process, type Reader, type ReaderKind } from './history.ts'

const TOPICS = ['a.x', 'a.y', 'b.x', 'c']
const PATTERNS = ['a.x', 'a.*', 'b.>', '*.x', '>', 'c']
const KINDS: readonly ReaderKind[] = ['plain', 'plain', 'log', 'past', 'queue']
/** The largest exceeds the lifetime of a listing. At one hour, the directory would refuse the records of new agents. */
const CLOCK_SKEWS_MS = [0, 120_000, 3_300_000]
/** Time in which the overlay heals after a crash, and in which every gap is reported, in ms. */
const HEALING_MS = 12_000
const SETTLING_MS = 45_000
/** A publisher that has crashed silently counts as reconnecting until the resume timeout, and its gap follows that. */
const CRASH_GAP_MS = 80_000

/**
 * Checks that each acknowledged subscription gets every publication that it is owed, once and in order, or an
 * `ERR_GAP`, and gets no false one. Most views are smaller than the mesh. Nodes join, and are lost for good.
 */
export const topicViews: Scenario = {
  name: 'topic-views',
  async play(sim) {
    const { chance } = sim
    const sizes = chance.pick([[2, 3], [3], [3, 4, 512], [512]])
    const nodes = Array.from({ length: 7 + chance.below(3) }, () => ({ limits: { members: chance.pick(sizes) } }))
    const disks = chance.happens(0.5)
    const clockSkew = CLOCK_SKEWS_MS[nodes.length % CLOCK_SKEWS_MS.length]!
    const mesh = await sim.mesh({ nodes, disks, clockSkew, ready: false, ...sim.network(HEALTHY_LOSS) })
    const cluster = new Cluster(sim, mesh, disks)
    await cluster.start(nodes.length - 2)
    const faults = [() => cluster.stopOne(), () => cluster.crashOne()]
    if (chance.happens(0.3)) faults.push(() => cluster.partition())
    for (let step = 0; step < 24; step++) {
      if (step < 3 || chance.happens(0.25)) await cluster.subscribe()
      if (chance.happens(0.1)) await cluster.join()
      cluster.publish()
      if (chance.happens(0.12)) await chance.pick(faults)()
      await mesh.advance(chance.pick([0, 0, 200, 2_000]))
    }
    await cluster.settle()
  }
}

interface Running {
  readonly index: number
  readonly process: Process
  readonly agent: Agent
}

class Cluster {
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #disks: boolean
  readonly #history: History
  /** The first node is never lost. It is the bootstrap peer of all others, and has a member of every queue group. */
  readonly #running: Running[] = []
  readonly #unstarted: number[] = []
  /** Starts the readers that have not read so far. */
  readonly #unblock = Promise.withResolvers<void>()
  #healsAt = 0
  #gapsDueAt = 0

  constructor(sim: SimulationRun, mesh: Mesh, disks: boolean) {
    this.#sim = sim
    this.#mesh = mesh
    this.#disks = disks
    this.#history = new History(sim)
  }

  async start(count: number): Promise<void> {
    for (let i = count; i < this.#mesh.nodes.length; i++) {
      await this.#mesh.run(this.#mesh.nodes[i]!.stop())
      this.#mesh.crash(i)
      this.#unstarted.push(i)
    }
    await this.#mesh.advance(this.#sim.chance.pick([3_000, HEALING_MS]))
    for (let i = 0; i < count; i++) await this.#add(i)
  }

  async #add(index: number): Promise<Running> {
    const node = this.#mesh.nodes[index]!
    const agent = await this.#mesh.run(node.agent(`agent-${index}`))
    const running = { index, agent, process: { name: `node-${index}`, peer: String(node.peerId), ended: undefined } }
    this.#running.push(running)
    return running
  }

  /** Starts a node that publishes at once, and that may stop right afterwards. */
  async join(): Promise<void> {
    const index = this.#unstarted.pop()
    if (index === undefined) return
    await this.#mesh.run((await this.#mesh.restart(index)).ready())
    const running = await this.#add(index)
    this.publish(running)
    if (this.#sim.chance.happens(0.5)) await this.#stop(running)
  }

  publish({ agent, process } = this.#sim.chance.pick(this.#running)): void {
    const { chance } = this.#sim
    const { published } = this.#history
    const topic = chance.pick(TOPICS)
    if (this.#healsAt > 0 && this.#mesh.now >= this.#healsAt) this.#heal()
    for (let i = chance.pick([1, 3, 30]); i > 0; i--) {
      const id = published.length
      const call = this.#sim.watch(this.#mesh, `${process.name} publishes ${id} to ${topic}`, agent.publish(topic, id))
      published.push({ id, by: process, topic, at: this.#mesh.now, call })
    }
  }

  async subscribe(): Promise<void> {
    const { chance } = this.#sim
    const [kind, pattern] = [chance.pick(KINDS), chance.pick(PATTERNS)]
    const isNewGroup =
      kind === 'queue' && !this.#history.readers.some((one) => one.kind === kind && one.pattern === pattern)
    const { agent, process } = isNewGroup ? this.#running[0]! : chance.pick(this.#running)
    const name = `reader-${this.#history.readers.length}`
    const isBlocked = kind !== 'queue' && chance.happens(0.4)
    const options: SubscribeOptions = {
      plain: {},
      log: this.#disks ? { durable: true, name } : ({ from: 'now' } as const),
      past: { from: 'start' } as const,
      queue: { queue: pattern }
    }[kind]
    const subscription = agent.subscribe(pattern, { ...options, ...(isBlocked && { maxQueue: { messages: 40 } }) })
    const what = `${name} on ${process.name}: ${pattern}, ${kind}${isBlocked ? ', blocked' : ''}`
    const reader: Reader = { what, on: process, kind, pattern, readyAt: Infinity, received: [], gaps: new Set() }
    this.#history.readers.push(reader)
    this.#sim.note(this.#mesh, `subscribe ${what}`)
    void (isBlocked ? this.#unblock.promise : Promise.resolve()).then(() => this.#read(subscription, reader))
    await this.#mesh.run(subscription.ready)
    // A publication in the same instant counts as a later one.
    reader.readyAt = this.#mesh.now - 1e-6
  }

  async #read(subscription: Subscription, reader: Reader): Promise<void> {
    for (;;) {
      try {
        for await (const { data } of subscription) reader.received.push(data)
        return
      } catch (error) {
        const { code, details, message } = error as MeshError
        this.#sim.must(code === 'ERR_GAP', 'a subscription fails only with a gap error', { reader: reader.what, error })
        this.#sim.note(this.#mesh, `${reader.what}: ${message}`)
        reader.gaps.add(details!.publisher as string)
      }
    }
  }

  #victim(): Running | undefined {
    return this.#running.length > 4 ? this.#sim.chance.pick(this.#running.slice(1)) : undefined
  }

  #remove(victim: Running, how: 'stopped' | 'crashed'): void {
    this.#sim.faults++
    this.#sim.note(this.#mesh, `${victim.process.name} is ${how} for good`)
    this.#running.splice(this.#running.indexOf(victim), 1)
    victim.process.ended = { how, at: this.#mesh.now }
  }

  async stopOne(): Promise<void> {
    const victim = this.#victim()
    if (victim === undefined) return
    this.publish(victim)
    await this.#stop(victim)
  }

  async #stop(victim: Running): Promise<void> {
    this.#remove(victim, 'stopped')
    await this.#mesh.run(this.#mesh.nodes[victim.index]!.stop()).catch((error: MeshError) => {
      // Readers may be blocked, cut off or outside the view. The history checks that they get a gap.
      if (error.code !== 'ERR_ABANDONED' || Object.keys(error.details!).join() !== 'publications') throw error
    })
    this.#mesh.crash(victim.index)
  }

  async crashOne(): Promise<void> {
    const victim = this.#victim()
    if (victim === undefined) return
    if (this.#sim.chance.happens(0.5)) await this.#mesh.advance(16_000)
    this.#remove(victim, 'crashed')
    this.#gapsDueAt = this.#mesh.now + CRASH_GAP_MS
    this.#mesh.crash(victim.index, { silent: this.#sim.chance.happens(0.4) })
    await this.#mesh.advance(HEALING_MS)
  }

  /** Cuts off two nodes while the workload continues. */
  async partition(): Promise<void> {
    const { chance } = this.#sim
    const indexes = chance.shuffled(this.#running.map(({ index }) => index))
    this.#sim.faults++
    this.#history.hadPartition = true
    this.#mesh.partition(indexes.slice(0, 2), indexes.slice(2))
    this.#healsAt = this.#mesh.now + chance.pick([3_000, 10_000])
    await this.#mesh.advance(chance.pick([0, 8_000]))
  }

  #heal(): void {
    this.#healsAt = 0
    this.#mesh.heal()
  }

  async settle(): Promise<void> {
    this.#heal()
    this.#unblock.resolve()
    const settling = SETTLING_MS * (this.#history.hadPartition ? 2 : 1)
    await this.#mesh.advance(Math.max(settling, this.#gapsDueAt - this.#mesh.now))
    this.#history.check()
  }
}
