/** A workload with publishers and subscribers on every node, recreated after each restart. */

import type { ProtectionOptions } from '../../../src/base/core/protection.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { FaultInjector } from '../fault-injector.ts'
import type { SimulationRun } from '../simulation-run.ts'
import { Listener } from './listener.ts'
import { Publisher } from './publisher.ts'

/** The topics and protection of generated publications. */
export interface Beat {
  /** Returns the protection for the next burst. */
  protection(): ProtectionOptions
  /** Topics consist of at most `depth` of these tokens. */
  readonly tokens: readonly string[]
  readonly depth: number
}

const ANYTHING: Beat = { protection: () => ({}), tokens: ['a', 'b', 'c'], depth: 4 }
/** Time for announcements, repairs and routes to recover after faults, in ms. */
const RECOVERY = 30_000

export class PubsubWorkload {
  readonly #play: SimulationRun
  readonly #mesh: Mesh
  readonly #storm: FaultInjector
  readonly #nodes: number
  readonly #beat: Beat
  readonly #publishers: Publisher[] = []
  readonly #listeners: Listener[] = []
  #hired = 0

  constructor(play: SimulationRun, mesh: Mesh, nodes: number, beat: Beat = ANYTHING) {
    this.#beat = beat
    this.#play = play
    this.#mesh = mesh
    this.#nodes = nodes
    const victims = Array.from({ length: nodes }, (_, i) => i)
    const revive = (i: number) => Promise.all([this.hire(i), this.listen(i)])
    this.#storm = new FaultInjector(play, mesh, { nodes, victims, together: [], revive })
  }

  async hire(i: number): Promise<void> {
    const lives = this.#storm.lifeOf(i)
    const node = this.#mesh.nodes[i]!
    const agent = await node.agent(`publisher-${this.#hired++}`)
    this.#publishers.push(new Publisher(this.#play, this.#mesh, agent, node, lives))
  }

  async listen(i: number): Promise<Listener> {
    const lives = this.#storm.lifeOf(i)
    const listener = await Listener.on(this.#play, this.#mesh, i, this.#anyPattern(), lives)
    this.#listeners.push(listener)
    return listener
  }

  /** Publishes one message or a burst to one topic. */
  publish(): void {
    const { chance } = this.#play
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
    await this.#play.until(this.#mesh, 'views agree once the faults have ended', whole)
    await this.#mesh.advance(RECOVERY)
  }

  /** `since` is the virtual time at which the faults ended. `lost` counts the losses reported since then. */
  async judge(since: number, lost: () => number): Promise<void> {
    const living = this.#publishers.filter(({ lives }) => lives())
    const publications = living.flatMap((publisher) => publisher.publications)
    const all = publications.map(({ watched }) => watched)
    await this.#play.ended(this.#mesh, all, 'every publish settles')
    await this.#mesh.advance(RECOVERY)
    // Pending key requests end when their node crashes.
    const isDone = ({ idle, lives }: Listener): boolean => idle || !lives()
    await this.#play.until(this.#mesh, 'every reader catches up', () => this.#listeners.every(isDone))
    await this.#mesh.advance(1_000)
    this.#judgeLives()
    const recent = publications.filter(({ at }) => at > since)
    for (const listener of this.#listeners) {
      for (const publisher of this.#publishers) listener.judge(publisher)
      if (!listener.lives()) continue
      listener.judgeLosses(recent, lost())
      for (const publisher of living) listener.judgeReliable(publisher, since)
    }
  }

  /** This must hold regardless of retained messages and clock skew. */
  #judgeLives(): void {
    const lives = new Map<string, Listener>()
    for (const listener of this.#listeners) {
      for (const heard of listener.heard) {
        const key = `${listener.node.peerId} ${heard}`
        const former = lives.get(key)
        const details = { heard, listener: listener.what, former: former?.what }
        const isNew = former === undefined || former.node === listener.node
        this.#play.must(isNew, 'a restarted node does not receive a publication again', details)
        lives.set(key, listener)
      }
    }
  }

  #anyTopic(): string {
    const { chance } = this.#play
    const { tokens, depth } = this.#beat
    return Array.from({ length: 1 + chance.below(depth) }, () => chance.pick(tokens)).join('.')
  }

  #anyPattern(): string {
    const { chance } = this.#play
    const tokens = this.#anyTopic()
      .split('.')
      .map((token) => (chance.happens(0.3) ? '*' : token))
    return chance.happens(0.3) ? [...tokens.slice(0, 3), '>'].join('.') : tokens.join('.')
  }
}
