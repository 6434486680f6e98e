import type { Agent } from '../../../src/agent/agent.ts'
import type { ProtectionOptions } from '../../../src/base/core/protection.ts'
import type { Node } from '../../../src/node/node.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import type { SimulationRun } from '../simulation-run.ts'
import type { TrackedPromise } from '../tracked-promise.ts'

export interface Publication {
  publisher: string
  number: number
  topic: string
  protection: ProtectionOptions
  at: number
  watched: TrackedPromise<unknown>
}

/** A publishing agent and its publication history. */
export class Publisher {
  readonly publications: Publication[] = []
  readonly name: string
  /** The node incarnation that hosts the publisher. */
  readonly node: Node
  /** False once its node has crashed. Pending publications may then never settle. */
  readonly lives: () => boolean
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #agent: Agent

  constructor(sim: SimulationRun, mesh: Mesh, agent: Agent, node: Node, lives: () => boolean) {
    this.#sim = sim
    this.#mesh = mesh
    this.name = agent.name
    this.node = node
    this.#agent = agent
    this.lives = lives
  }

  publish(topic: string, protection: ProtectionOptions): void {
    const number = this.publications.length
    const publishing = this.#agent.publish(topic, { publisher: this.name, number }, protection)
    const watched = this.#sim.watch(this.#mesh, `${this.name} ${number} ${topic}`, publishing)
    this.publications.push({ publisher: this.name, number, topic, protection, at: this.#mesh.now, watched })
  }
}
