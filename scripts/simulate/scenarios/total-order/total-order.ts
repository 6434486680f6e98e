/**
 * Checks total order with three voters under partitions and leader crashes. All subscribers see the same sequence
 * without duplicates, and messages are handled in order. With delays only, no sequence number is skipped.
 */

import type { Agent } from '../../../../src/agent/agent.ts'
import type { KeyValueGroup } from '../../../../src/index.ts'
import type { Receipt, SendOptions } from '../../../../src/messaging/types.ts'
import type { Mesh } from '../../../../src/testing/index.ts'
import { FaultInjector } from '../../fault-injector.ts'
import { HEALTHY_LOSS, type SimulationRun } from '../../simulation-run.ts'
import type { TrackedPromise } from '../../tracked-promise.ts'
import type { Scenario } from '../types.ts'
import { Ledger } from './ledger.ts'
import { Reader } from './reader.ts'
import { Worker } from './worker.ts'

const VOTERS = 3
const TOPICS = ['news.a', 'news.b']
const KEYS = ['a', 'b', undefined]
/** Publish timeout in ms, long enough for several elections. The publisher then retries with the same id. */
const SETTLE_LIMIT_MS = 8_000
/** Recovery time after faults, in ms. It exceeds two gap timeouts. */
const DRAIN_MS = 40_000

export const totalOrder: Scenario = {
  name: 'total-order',
  async play(sim) {
    const { chance } = sim
    const calm = chance.happens(0.4)
    // Short gap timeouts make skips frequent. Runs without faults must skip nothing.
    const limits = calm ? {} : { totalGapTimeout: chance.pick([300, 2_000, 10_000]) }
    const nodes = Array.from({ length: VOTERS + 2 + chance.below(3) }, () => ({ limits }))
    const disks = { syncLatency: [0.2, 3] as const }
    const mesh = await sim.mesh({ nodes, ...sim.network(calm ? HEALTHY_LOSS : 0.05), disks })
    const workload = new TotalOrderWorkload(sim, mesh, calm)
    await mesh.run(Promise.all(mesh.nodes.map((_, i) => workload.host(i))))
    if (calm) await workload.work(chance.between(2_000, 6_000))
    else await workload.survive(chance.between(4_000, 12_000))
    await workload.checkInvariants()
  }
}

interface Participant {
  readonly agent: Agent
  readonly group: KeyValueGroup
  readonly lives: () => boolean
}

interface Published {
  readonly id: string
  readonly topic: string
  readonly number: number
  /** The readers that were ready when publishing started. */
  readonly readers: readonly Reader[]
}

/** An operation that must settle unless its node crashes. */
interface Ending<T> {
  readonly watched: TrackedPromise<T>
  readonly lives: () => boolean
}

class TotalOrderWorkload {
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #calm: boolean
  readonly #ledger: Ledger
  readonly #storm: FaultInjector
  readonly #participants: (Participant | undefined)[] = []
  readonly #readers: Reader[] = []
  readonly #published: Published[] = []
  readonly #publishing: Ending<unknown>[] = []
  readonly #sent: (Ending<Receipt | Receipt[]> & { id: string })[] = []
  readonly #handled = new Set<string>()
  #failing: number
  #serial = 0

  constructor(sim: SimulationRun, mesh: Mesh, calm: boolean) {
    const { chance } = sim
    this.#sim = sim
    this.#mesh = mesh
    this.#calm = calm
    this.#ledger = new Ledger(sim)
    this.#failing = chance.pick([0, 0.1])
    const all = [...mesh.nodes.keys()]
    const options = { nodes: all.length, victims: calm ? [] : all, together: [] }
    this.#storm = new FaultInjector(sim, mesh, { ...options, revive: (i) => this.host(i) })
  }

  /** Registers a node's agents, at start and after each restart. */
  async host(i: number): Promise<void> {
    const node = this.#mesh.nodes[i]!
    const lives = this.#storm.lifeOf(i)
    this.#participants[i] = undefined
    const voters = this.#mesh.nodes.slice(0, VOTERS).map(({ peerId }) => peerId)
    const group = await node.consensus('order', { voters })
    const agent = await node.agent(`node-${i}`)
    if (!lives()) return
    this.#listen(i, agent, lives)
    await this.#employ(i, lives)
    if (lives()) this.#participants[i] = { agent, group, lives }
  }

  #listen(i: number, agent: Agent, lives: () => boolean): void {
    const { chance } = this.#sim
    for (let n = 1 + chance.below(2); n > 0; n--) {
      const delivery = chance.pick(['at-most-once', 'at-least-once'] as const)
      const subscription = agent.subscribe('news.*', { delivery })
      this.#readers.push(new Reader(this.#sim, this.#ledger, `${delivery} at node-${i}`, subscription, lives))
    }
  }

  /**
   * One node hosts the worker, or two if nodes crash. Some others host `choir`, whose instances all receive each
   * message.
   */
  async #employ(i: number, lives: () => boolean): Promise<void> {
    const { chance } = this.#sim
    const node = this.#mesh.nodes[i]!
    const failing = () => chance.happens(this.#failing)
    const work = () => this.#mesh.sleep(chance.between(0, 30))
    const names = [...(i === VOTERS || (i === 0 && !this.#calm) ? ['worker'] : []), ...(i >= VOTERS ? ['choir'] : [])]
    for (const name of names) {
      const worker = new Worker(this.#sim, this.#ledger, `${name} at node-${i}`, this.#calm, failing, work)
      await node.agent(name, {
        receive: [
          async (message) => {
            if (lives()) await worker.handle(message, (id) => this.#handled.add(id))
          },
          { concurrency: 4 }
        ]
      })
    }
  }

  #say(): void {
    const { chance } = this.#sim
    const participant = chance.pick(this.#participants.filter((one) => one?.lives() === true))
    if (participant === undefined) return
    for (let n = chance.pick([1, 1, 4]); n > 0; n--) {
      if (chance.happens(0.5)) this.#publish(participant)
      else this.#send(participant)
    }
  }

  #publish(participant: Participant): void {
    const { chance } = this.#sim
    const id = `p${++this.#serial}`
    const topic = chance.pick(TOPICS)
    const readers = this.#readers.filter(({ ready, lives }) => ready && lives())
    const publishing = this.#insist(participant, topic, id).then((number) => {
      if (number !== undefined) this.#published.push({ id, topic, number, readers })
    })
    const watched = this.#sim.watch(this.#mesh, `publish ${id} to ${topic}`, publishing)
    this.#publishing.push({ watched, lives: participant.lives })
  }

  /** Retries until a sequence number is returned, since a failed attempt has an unknown outcome. */
  async #insist({ agent, group, lives }: Participant, topic: string, id: string): Promise<number | undefined> {
    while (lives()) {
      try {
        const { sequence } = await agent.publish(topic, id, { ordering: 'total', group, id, timeout: SETTLE_LIMIT_MS })
        return sequence!
      } catch (error) {
        if ((error as { code?: string }).code !== 'ERR_NO_QUORUM') return undefined
      }
    }
    return undefined
  }

  #send({ agent, group, lives }: Participant): void {
    const { chance } = this.#sim
    const id = `m${++this.#serial}`
    const key = chance.pick(KEYS)
    const delivery = chance.pick(['at-least-once', 'exactly-once'] as const)
    const all = chance.happens(0.3)
    // An instance that died does not come back.
    const maxRetries = all && !this.#calm ? 3 : 1_000
    const options: SendOptions = { ordering: 'total', group, delivery, key, maxRetries }
    const sending = all ? agent.send('choir', id, { ...options, to: 'all' }) : agent.send('worker', id, options)
    const watched = this.#sim.watch<Receipt | Receipt[]>(this.#mesh, `send ${id} to ${all ? 'all' : key}`, sending)
    this.#sent.push({ id, lives, watched })
  }

  /** Runs the workload with delays but no crashes. */
  async work(ms: number): Promise<void> {
    const { chance } = this.#sim
    const all = [...this.#mesh.nodes.keys()]
    const end = this.#mesh.now + ms
    while (this.#mesh.now < end) {
      this.#say()
      if (chance.happens(0.15)) {
        const [a, b] = chance.shuffled(all)
        this.#sim.faults++
        this.#mesh.partition([a!], [b!])
        this.#say()
        await this.#mesh.advance(chance.between(0, 800))
        this.#mesh.heal()
      }
      await this.#mesh.advance(chance.between(0, 150))
    }
  }

  async survive(ms: number): Promise<void> {
    await this.#storm.rage(ms, () => {
      this.#say()
      if (this.#sim.chance.happens(0.05)) this.#behead()
    })
  }

  /** Crashes the group's leader. */
  #behead(): void {
    const leader = this.#participants.findIndex(
      (participant) => participant?.lives() === true && participant.group.status().role === 'leader'
    )
    if (leader < 0) return
    this.#sim.faults++
    this.#storm.crash(leader)
  }

  async checkInvariants(): Promise<void> {
    const sim = this.#sim
    const mesh = this.#mesh
    this.#failing = 0
    await sim.until(mesh, 'every node has restarted', () =>
      this.#participants.every((participant) => participant !== undefined)
    )
    for (let n = 0; n < 4; n++) this.#say()
    await sim.ended(mesh, living(this.#publishing), 'every publication settles')
    await sim.ended(mesh, living(this.#sent), 'every send settles')
    await mesh.advance(DRAIN_MS)
    for (const { id, topic, number, readers } of this.#published) {
      const known = this.#ledger.at(topic, number)
      sim.must(known === undefined || known === id, 'a publication has the number that its publisher received', {
        id,
        topic,
        number,
        known
      })
      for (const reader of readers) {
        const heard = !reader.lives() || reader.knows(topic, number)
        sim.must(heard, 'every publication is received', { reader: reader.name, id, topic, number })
      }
    }
    this.#checkFinalPositions()
    for (const { id, watched, lives } of this.#sent) {
      if (!lives()) continue
      const story = { id, error: watched.error?.code, message: watched.error?.message }
      if (this.#calm) sim.must(watched.resolved, 'every sent message is handled', story)
      if (watched.resolved) sim.must(this.#handled.has(id), 'an acknowledged message was handled', story)
    }
  }

  /** Checks that all live readers reached the same position. */
  #checkFinalPositions(): void {
    for (const topic of TOPICS) {
      const ends = this.#readers.filter((one) => one.lives() && one.last(topic) > 0).map((one) => one.last(topic))
      this.#sim.must(new Set(ends).size <= 1, 'all readers reach the same position', { topic, ends })
    }
  }
}

function living(endings: readonly Ending<unknown>[]): TrackedPromise<unknown>[] {
  return endings.filter(({ lives }) => lives()).map(({ watched }) => watched)
}
