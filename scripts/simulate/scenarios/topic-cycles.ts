/**
 * Checks subscription handlers that publish to each other in a random graph, under bursts and cut connections. Every
 * publication is handled once, in the order of its origin, and the handlers never wait for each other for long.
 */

import type { Agent, Message } from '../../../src/index.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { HEALTHY_LOSS, type SimulationRun } from '../simulation-run.ts'
import type { Scenario } from './types.ts'

interface Hop {
  readonly origin: string
  readonly number: number
  /** How many generations of publications follow from this one. */
  readonly depth: number
}

/** Sixteen of these fill a link's window. */
const PADDING = new Uint8Array(65_536)
const BURST = 30
const DEPTH = 2
const CUTS = 3
/** Enough to reconnect, and well below the minute after which a waiting `publish()` fails. */
const MAX_STALL_MS = 20_000

export const topicCycles: Scenario = {
  name: 'topic-cycles',
  async play(sim) {
    const { chance } = sim
    const size = 2 + chance.below(3)
    const nodes = Array.from({ length: size }, () => ({ compression: false }))
    const mesh = await sim.mesh({ nodes, ...sim.network(HEALTHY_LOSS), fragmentation: 0 })
    const workload = new Workload(sim, mesh)
    const agentOn = (name: string): Promise<Agent> => mesh.run(chance.pick(mesh.nodes).agent(name))
    const topics = Array.from({ length: 1 + chance.below(4) }, (_, i) => `topic-${i}`)
    // One topic has two subscriptions.
    for (const [i, topic] of [...topics, chance.pick(topics)].entries()) {
      const targets = Array.from({ length: 1 + chance.below(2) }, () => chance.pick(topics))
      await workload.subscribe(await agentOn(`stage-${i}`), topic, targets)
    }
    const sources = [await agentOn('source-0'), await agentOn('source-1')]
    const bursts = sources.map((agent) => sim.watch(mesh, agent.name, workload.burst(agent, chance.pick(topics))))
    for (let i = 0; i < CUTS; i++, sim.faults++) {
      await mesh.advance(chance.between(0, 1_000))
      const [a, b] = chance.shuffled([...mesh.nodes.keys()])
      mesh.partition([a!], [b!])
      await mesh.advance(chance.between(0, 500))
      mesh.heal()
    }
    while (workload.handled < workload.expected || bursts.some(({ ended }) => ended === undefined)) {
      const { handled } = workload
      const details = () => ({ handled, expected: workload.expected })
      await sim.until(
        mesh,
        'handlers do not wait for each other',
        () => workload.handled > handled,
        details,
        MAX_STALL_MS
      )
    }
    for (const { error } of bursts) sim.must(error === undefined, 'a burst is slowed and not refused', { error })
  }
}

class Workload {
  expected = 0
  handled = 0
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #subscribed: string[] = []
  /** The latest number by agent and topic. */
  readonly #numbers = new Map<string, number>()

  constructor(sim: SimulationRun, mesh: Mesh) {
    this.#sim = sim
    this.#mesh = mesh
  }

  async subscribe(agent: Agent, topic: string, targets: readonly string[]): Promise<void> {
    const { chance } = this.#sim
    const delay = chance.pick([1, 5, 20])
    const latest = new Map<string, number>()
    const handle = async ({ data }: Message): Promise<void> => {
      const { origin, number, depth } = data as Hop
      const after = latest.get(origin) ?? 0
      this.#sim.must(number === after + 1, 'publications arrive once and in order', { topic, origin, number, after })
      latest.set(origin, number)
      await this.#mesh.sleep(delay)
      if (depth > 0) for (const target of targets) await this.#publish(agent, target, depth - 1)
      this.handled++
    }
    const options = { concurrency: chance.pick([1, 1, 4]), maxQueue: { messages: 4 + chance.below(20) } }
    await this.#mesh.run(agent.subscribe(topic, handle, options).ready)
    this.#subscribed.push(topic)
  }

  async burst(agent: Agent, topic: string): Promise<void> {
    for (let i = 0; i < BURST; i++) await this.#publish(agent, topic, DEPTH)
  }

  async #publish(agent: Agent, topic: string, depth: number): Promise<void> {
    const key = `${agent.name} ${topic}`
    const number = (this.#numbers.get(key) ?? 0) + 1
    this.#numbers.set(key, number)
    this.#sim.messages++
    this.expected += this.#subscribed.filter((one) => one === topic).length
    await agent.publish(topic, { origin: agent.name, number, depth, padding: PADDING })
  }
}
