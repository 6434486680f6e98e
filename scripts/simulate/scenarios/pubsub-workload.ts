/** A workload with publishers and subscribers on every node, recreated after each restart. */

import type { ProtectionOptions } from '../../../src/base/core/protection.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { FaultInjector } from '../fault-injector.ts'
import type { SimulationRun } from '../simulation-run.ts'
import { Listener } from './listener.ts'
import { Publisher } from './publisher.ts'

/** The topics and protection of generated publications. */
export interface PublicationMix {
  /** Returns the protection for the next burst. */
  protection(): ProtectionOptions
  /** Topics consist of at most `depth` of these tokens. */
  readonly tokens: readonly string[]
  readonly depth: number
}

const ANYTHING: PublicationMix = { protection: () => ({}), tokens: ['a', 'b', 'c'], depth: 4 }
/** Time for announcements, repairs and routes to recover after faults, in ms. */
const RECOVERY = 30_000

export class PubsubWorkload {
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #storm: FaultInjector
  readonly #nodes: number
  readonly #beat: PublicationMix
  readonly #publishers: Publisher[] = []
  readonly #listeners: Listener[] = []
  #hired = 0

  constructor(sim: SimulationRun, mesh: Mesh, nodes: number, beat: PublicationMix = ANYTHING) {
    this.#beat = beat
    this.#sim = sim
    this.#mesh = mesh
    this.#nodes = nodes
    const victims = Array.from({ length: nodes }, (_, i) => i)
    const revive = (i: number) => Promise.all([this.hire(i), this.listen(i)])
    this.#storm = new FaultInjector(sim, mesh, { nodes, victims, together: [], revive })
  }

  async hire(i: number): Promise<void> {
    const lives = this.#storm.lifeOf(i)
    const node = this.#mesh.nodes[i]!
    const agent = await node.agent(`publisher-${this.#hired++}`)
    this.#publishers.push(new Publisher(this.#sim, this.#mesh, agent, node, lives))
  }

  async listen(i: number): Promise<Listener> {
    const lives = this.#storm.lifeOf(i)
    const listener = await Listener.on(this.#sim, this.#mesh, i, this.#anyPattern(), lives)
    this.#listeners.push(listener)
    return listener
  }

  /** Publishes one message or a burst to one topic. */
  publish(): void {
    const { chance } = this.#sim
    const living = this.#publishers.filter(({ lives }) => lives())
    if (living.length === 0) return
    const publisher = chance.pick(living)
    const topic = this.#anyTopic()
    const protection = this.#beat.protection()
    for (let i = chance.pick([1, 1, 5, 50]); i > 0; i--) publisher.publish(topic, protection)
  }

  /** Publishes during faults, and resolves when the mesh has recovered. */
  async survive(ms: number): Promise<void> {
    await this.#storm.rage(ms, () => this.publish())
    const whole = () => this.#mesh.nodes.every((node) => node.peers().length === this.#nodes - 1)
    await this.#sim.until(this.#mesh, 'views agree once the faults have ended', whole)
    await this.#mesh.advance(RECOVERY)
  }

  /** `since` is the virtual time at which the faults ended. `lost` counts the losses reported since then. */
  async checkInvariants(since: number, lost: () => number): Promise<void> {
    const living = this.#publishers.filter(({ lives }) => lives())
    const publications = living.flatMap((publisher) => publisher.publications)
    const all = publications.map(({ watched }) => watched)
    await this.#sim.ended(this.#mesh, all, 'every publish settles')
    await this.#mesh.advance(RECOVERY)
    // Pending key requests end when their node crashes.
    const isDone = ({ idle, lives }: Listener): boolean => idle || !lives()
    await this.#sim.until(this.#mesh, 'every reader catches up', () => this.#listeners.every(isDone))
    await this.#mesh.advance(1_000)
    this.#checkIncarnations()
    const recent = publications.filter(({ at }) => at > since)
    for (const listener of this.#listeners) {
      for (const publisher of this.#publishers) listener.checkInvariants(publisher)
      if (!listener.lives()) continue
      listener.checkLosses(recent, lost())
      for (const publisher of living) listener.checkReliable(publisher)
    }
  }

  /** This must hold regardless of retained messages and clock skew. */
  #checkIncarnations(): void {
    const lives = new Map<string, Listener>()
    for (const listener of this.#listeners) {
      for (const heard of listener.heard) {
        const key = `${listener.node.peerId} ${heard}`
        const former = lives.get(key)
        const details = { heard, listener: listener.what, former: former?.what }
        const isNew = former === undefined || former.node === listener.node
        this.#sim.must(isNew, 'a restarted node does not receive a publication again', details)
        lives.set(key, listener)
      }
    }
  }

  #anyTopic(): string {
    const { chance } = this.#sim
    const { tokens, depth } = this.#beat
    return Array.from({ length: 1 + chance.below(depth) }, () => chance.pick(tokens)).join('.')
  }

  #anyPattern(): string {
    const { chance } = this.#sim
    const tokens = this.#anyTopic()
      .split('.')
      .map((token) => (chance.happens(0.3) ? '*' : token))
    return chance.happens(0.3) ? [...tokens.slice(0, 3), '>'].join('.') : tokens.join('.')
  }
}
