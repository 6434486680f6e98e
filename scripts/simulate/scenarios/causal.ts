/**
 * Checks causal order for chains of messages and publications, with at-most-once and at-least-once subscribers. With
 * delays only, every message arrives in order. With partitions and crashes, resolved sends keep their order, except
 * between nodes of which one considered the other gone.
 */

import type { Agent } from '../../../src/agent/agent.ts'
import type { SendOptions } from '../../../src/messaging/types.ts'
import type { Node } from '../../../src/node/node.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { FaultInjector } from '../fault-injector.ts'
import type { SeededRandom } from '../seeded-random.ts'
import { HEALTHY_LOSS, type SimulationRun } from '../simulation-run.ts'
import { CausalChecker, type DeliveryPath } from './causal-checker.ts'
import type { Scenario } from './types.ts'

/** Maximum messages per run, and the reply probability. These give long but finite causal chains. */
const MAX = 300
const ANSWERED = 0.45
/** A lower reply probability, so that the message budget lasts as long as the faults. */
const ANSWERED_AMONG_FAULTS = 0.15
/** Steps allowed for all links to open, and the probability that a later step separates two nodes. */
const WARM = 20
const STALLED = 0.15
/** The share of runs with only at-most-once subscribers, in which consecutive publications share a causal stamp. */
const BURSTY = 0.3
/** The share of messages for one node that are published to one of its own topics, and the number of those topics. */
const BY_TOPIC = 0.3
const INBOX_TOPICS = 100
/** Messages that a node sends per step during faults, so that some are queued. */
const BURST = 3
/** Time for in-flight messages to arrive after the faults, in ms. It exceeds any retry delay. */
const DRAIN_MS = 30_000

export const causal: Scenario = {
  name: 'causal',
  async play(sim) {
    const { chance } = sim
    const calm = chance.happens(0.5)
    const nodes = 3 + chance.below(4)
    const mesh = await sim.mesh({ nodes, ...sim.network(calm ? HEALTHY_LOSS : 0.1) })
    const workload = new CausalWorkload(sim, mesh, calm)
    await mesh.run(Promise.all(mesh.nodes.map((_, i) => workload.host(i))))
    if (calm) await delays(sim, mesh, workload)
    else await faults(sim, mesh, workload)
    workload.chronicle.checkInvariants()
  }
}

async function delays(sim: SimulationRun, mesh: Mesh, workload: CausalWorkload): Promise<void> {
  const { chance } = sim
  const all = [...mesh.nodes.keys()]
  for (let i = 0; i < 60; i++) {
    workload.speak(chance.pick(all))
    if (i > WARM && chance.happens(STALLED)) {
      // The partition is shorter than the failure timeout, so it only delays messages.
      const [a, b] = chance.shuffled(all)
      sim.faults++
      mesh.partition([a!], [b!])
      workload.speak(chance.pick(all))
      await mesh.advance(chance.between(0, 1_000))
      mesh.heal()
    }
    await mesh.advance(chance.between(0, 100))
  }
  const missing = () => all.flatMap((i) => workload.chronicle.missing(i).map((id) => `${id} at node-${i}`))
  await sim.until(
    mesh,
    'every message is received',
    () => missing().length === 0,
    () => ({ missing: missing() })
  )
}

async function faults(sim: SimulationRun, mesh: Mesh, workload: CausalWorkload): Promise<void> {
  const { chance } = sim
  const all = [...mesh.nodes.keys()]
  const storm = new FaultInjector(sim, mesh, {
    nodes: all.length,
    victims: chance.happens(0.5) ? all : [],
    together: [],
    prepare: (i) => workload.chronicle.died(i),
    revive: (i) => workload.host(i)
  })
  await storm.rage(chance.between(3_000, 12_000), () => {
    const i = chance.pick(all)
    for (let sent = 0; sent < BURST && storm.isUp(i); sent++) workload.speak(i)
  })
  await mesh.advance(DRAIN_MS)
}

/** Workload in which nodes send, publish and sometimes reply. */
class CausalWorkload {
  readonly chronicle: CausalChecker
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #agents = new Map<Node, Agent>()
  /** Whether a message is ordered at the send call. Under faults, it is ordered when the send resolves. */
  readonly #atOnce: boolean
  readonly #answered: number
  readonly #bursty: boolean

  constructor(sim: SimulationRun, mesh: Mesh, calm: boolean) {
    this.#sim = sim
    this.#mesh = mesh
    this.#atOnce = calm
    this.#bursty = sim.chance.happens(BURSTY)
    this.#answered = calm ? ANSWERED : ANSWERED_AMONG_FAULTS
    this.chronicle = new CausalChecker(sim, mesh, calm)
  }

  async host(i: number): Promise<void> {
    const node = this.#mesh.nodes[i]!
    this.chronicle.follow(node)
    const hear = (id: number, path: DeliveryPath): void => {
      if (this.#mesh.nodes[i] !== node) return
      this.chronicle.hear(node, id, path)
      if (this.#sim.chance.happens(this.#answered)) this.speak(i)
    }
    const agent = await node.agent(`node-${i}`, { receive: ({ data }: { data: number }) => hear(data, 'handler') })
    const read = async (pattern: string, path: DeliveryPath): Promise<void> => {
      const delivery = this.#bursty ? 'at-most-once' : this.#sim.chance.pick(['at-most-once', 'at-least-once'] as const)
      const subscription = agent.subscribe(pattern, { delivery, overflow: 'reject' })
      void (async () => {
        for await (const { data } of subscription) hear(data as number, path)
      })().catch(() => {})
      await subscription.ready
    }
    await Promise.all([read('news.>', 'subscription'), read(`inbox.${i}.>`, 'inbox')])
    this.#agents.set(node, agent)
  }

  speak(i: number): void {
    const { chance } = this.#sim
    const topic = `news.${chance.pick(['a', 'b'])}`
    const messages = this.#bursty && chance.happens(0.3) ? 4 : 1
    for (let sent = 0; sent < messages; sent++) this.#sendOne(i, topic, messages > 1 ? 0.3 : 0.6)
  }

  /** Sends to one node with probability `direct`, and otherwise publishes to all. */
  #sendOne(i: number, topic: string, direct: number): void {
    const { chance } = this.#sim
    const node = this.#mesh.nodes[i]!
    const agent = this.#agents.get(node)
    if (agent === undefined || this.chronicle.sentCount >= MAX) return
    const others = this.#mesh.nodes.map((_, other) => other).filter((other) => other !== i)
    const to = chance.happens(direct) ? chance.pick(others) : undefined
    const id = this.chronicle.say(node, to)
    if (this.#atOnce) this.chronicle.placed(id)
    const sending: Promise<unknown> =
      to === undefined || chance.happens(BY_TOPIC)
        ? agent.publish(to === undefined ? topic : `inbox.${to}.${chance.below(INBOX_TOPICS)}`, id, {
            ordering: 'causal'
          })
        : agent.send(`node-${to}`, id, anyOptions(chance))
    const placed = sending.then(() => this.chronicle.placed(id))
    this.#sim.watch(this.#mesh, `${id} from node-${i} to ${to === undefined ? 'all' : `node-${to}`}`, placed)
  }
}

function anyOptions(chance: SeededRandom): SendOptions {
  return {
    ordering: 'causal',
    delivery: chance.pick(['at-most-once', 'at-least-once'] as const),
    ...(chance.happens(0.3) && { priority: chance.pick(['low', 'high'] as const) })
  }
}
