/** The cluster of the `replicated-topics` scenario. */

import { TOPICS_GROUP } from '../../../../protocols/replicated-topics/constants.ts'
import type { SubscribeOptions } from '../../../../src/index.ts'
import type { Platform } from '../../../../src/node/platform.ts'
import { SeededRandom } from '../../seeded-random.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { type RunningHost, SimulatedHosts } from '../paged-groups/simulated-hosts.ts'
import { DeadLetterWorkload } from './dead-letters.ts'
import { History, type Process } from './history.ts'
import { Publisher } from './publisher.ts'
import { ReplicaObserver } from './replica-observer.ts'
import { Subscriber } from './subscriber.ts'

/** It publishes and subscribes. The other clients have no disk, so each restart is a new node. */
export const DISK_CLIENT = 4
export const SUBSCRIBERS = [5, 6] as const
export const PUBLISHER = 7
export const CLIENTS = [DISK_CLIENT, ...SUBSCRIBERS, PUBLISHER] as const

const PATTERNS = ['>', 'orders.>', '*.eu', 'refunds.>']
/** The smallest keeps about six batches. */
const RETENTIONS = [{}, {}, { topicBytes: 16_000 }, { topicBytes: 40_000 }, { topicRetention: 3_000 }]

interface Applications {
  process: Process
  publisher: Publisher
}

export class TopicCluster extends SimulatedHosts<Applications> {
  readonly history = new History()
  readonly observer = new ReplicaObserver(this.history, () => this.world.time.now)
  readonly #letters = new DeadLetterWorkload(this.history)
  readonly #seed: number
  /** The subscriptions that outlast a process keep their pattern. */
  readonly #patterns: readonly string[]
  readonly #duration: number
  #isLoaded = false
  #isTroubled = false

  constructor(sim: SimulationRun) {
    const { chance } = sim
    const retention = chance.pick(RETENTIONS)
    super(sim, {
      group: TOPICS_GROUP,
      limits: { ...retention, maxRetries: 0 },
      hasDisk: (host) => host <= DISK_CLIENT
    })
    this.#seed = sim.seed
    this.history.evictsForAge = 'topicRetention' in retention
    this.history.mayFill = 'topicBytes' in retention
    this.#patterns = Array.from({ length: 4 }, () => chance.pick([...PATTERNS, '>', 'orders.>']))
    this.#duration = chance.pick([20, 300, 1_000])
  }

  protected override platformOf(host: number): Partial<Platform> {
    return { topicReplica: this.observer.replicaClass(host) }
  }

  protected async launch(host: number, running: RunningHost<Applications>): Promise<void> {
    const { node, name, slot } = running
    const process = (running.process = {
      name,
      chance: new SeededRandom(`${this.#seed}/${name}`),
      isTroubled: this.#isTroubled,
      now: () => this.world.time.now,
      sleep: (ms) => new Promise((resolve) => slot.clock.after(ms, resolve)),
      note: (text) => this.note(`${name} ${text}`)
    } satisfies Process as Process)
    if (host === DISK_CLIENT || host === PUBLISHER) {
      running.publisher = new Publisher(await node.agent('shop'), process, this.history)
      this.#load(host, running)
    }
    if (host === PUBLISHER) return
    const agent = await node.agent('reader')
    if (host !== DISK_CLIENT) void this.#letters.work(agent, process)
    for (const [pattern, options] of this.#subscriptionsOf(host, process)) {
      const isShared = options.durable !== undefined || options.queue !== undefined
      void new Subscriber(agent, process, this.history, {
        pattern,
        options,
        duration: isShared ? this.#duration : 0
      }).run()
    }
  }

  /** The two diskless subscribers compete for one position, and share a queue group in which their patterns may differ. */
  #subscriptionsOf(host: number, { chance }: Process): [pattern: string, options: SubscribeOptions][] {
    const [named, plain, ...shared] = this.#patterns as [string, string, ...string[]]
    return [
      [chance.pick(PATTERNS), chance.pick<SubscribeOptions>([{ delivery: 'at-least-once' }, { from: 'now' }])],
      [chance.pick(PATTERNS), chance.pick<SubscribeOptions>([{}, { from: 'start' }])],
      [named, host === DISK_CLIENT ? { durable: true, name: 'ledger' } : { durable: 'replicated', name: 'audit' }],
      host === DISK_CLIENT
        ? [plain, { queue: 'plain', delivery: 'at-least-once' }]
        : [shared[host - SUBSCRIBERS[0]]!, { queue: 'workers', durable: 'replicated' }]
    ]
  }

  #load(host: number, running: RunningHost<Applications>): void {
    if (running.publisher === undefined) return
    const isOn = (): boolean => this.#isLoaded && this.running.get(host) === running
    void running.publisher.run(isOn)
    if (isOn()) void this.#letters.operate(running.node, running.process!, isOn)
  }

  startLoad(): void {
    this.#isLoaded = true
    for (const [host, running] of this.running) this.#load(host, running)
  }

  /** Resolves once the open calls have ended. */
  stopLoad(): Promise<void> {
    this.#isLoaded = false
    const isIdle = async (): Promise<boolean> => this.running.values().every(({ publisher }) => !publisher?.open)
    return this.until('every publish() ends', isIdle)
  }

  /** While it is set, the group may be out of reach for long, so any work may be repeated. */
  setTroubled(isTroubled: boolean): void {
    this.#isTroubled = isTroubled
    if (isTroubled) for (const host of CLIENTS) this.trouble(host)
  }

  trouble(host: number): void {
    const process = this.running.get(host)?.process
    if (process !== undefined) process.isTroubled = true
  }

  override crash(...hosts: number[]): Promise<void> {
    for (const host of hosts) {
      this.trouble(host)
      this.#close(host)
    }
    return super.crash(...hosts)
  }

  /** A graceful stop. */
  async shutDown(...hosts: number[]): Promise<void> {
    const stops = hosts.map((host) => {
      const { node } = this.running.get(host)!
      this.note(`host ${host} stops`)
      this.#close(host)
      this.running.delete(host)
      return node.stop()
    })
    await this.run(Promise.all(stops))
  }

  #close(host: number): void {
    const process = this.running.get(host)?.process
    for (const reading of this.history.readings) if (reading.process === process) reading.isOpen = false
  }

  checkLetters(): Promise<boolean> {
    return this.run(this.#letters.check(this.running.get(PUBLISHER)!.node))
  }

  /** Opens a subscription that reads the whole log, and does not wait for it. */
  async readFromStart(): Promise<void> {
    const { node, process } = this.running.get(PUBLISHER)!
    const agent = await this.run(node.agent(`auditor-${this.history.readings.length}`))
    void new Subscriber(agent, process!, this.history, { pattern: '>', options: { from: 'start' }, duration: 0 }).run()
  }
}
