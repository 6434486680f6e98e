/** Submits programs in rounds, and replaces a worker and a gateway while each round runs. */

import type { Cluster } from '../../../scripts/simulate/scenarios/interruptions/cluster.ts'
import { isWithin, type JobData } from '../../../scripts/simulate/scenarios/interruptions/program.ts'
import { UndoObserver } from '../../../scripts/simulate/scenarios/interruptions/undo-observer.ts'
import { SeededRandom } from '../../../scripts/simulate/seeded-random.ts'
import { createNode } from '../../../src/index.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { Deployment } from './deployment.ts'
import { jobsOf } from './programs.ts'
import { Trial } from './trial.ts'
import type { WorkerEvent } from './worker-process.ts'

const SEEDS_PER_FAULT = 4
/** A third crash in a row would fail a job with `ERR_POISON`. */
const MAX_CRASHES = 2
/** A round begins only below this many programs, so that a slow machine does not fall ever further behind. */
const MAX_RUNNING = 24
/** The most events of the latest programs before a fault. */
const MAX_GAP = 48

const FAULTS = ['SIGKILL', 'SIGTERM', 'gateway stop', 'gateway crash', 'SIGTERM', 'gateway stop'] as const

type Fault = (typeof FAULTS)[number]

export interface Report {
  /** How often each event was reached. */
  readonly reached: Readonly<Record<string, number>>
  readonly violations: readonly Error[]
  /** The number of requests and channels that each gateway has got from the proxy. */
  readonly served: readonly number[]
}

/** The voter runs in this process, where the ledgers can see which jobs are being undone. */
export async function runCampaign(python: string, seeds: readonly number[]): Promise<Report> {
  using undos = new UndoObserver()
  await using folder = await temporaryFolder()
  const listen = ['/ip4/127.0.0.1/tcp/0']
  await using node = await createNode({ listen, dataDir: folder.path, controlPlane: { expect: 1 } })
  await using campaign = new Campaign(python, { node, front: await node.agent('front') }, undos)
  return await campaign.run(seeds)
}

class Campaign implements AsyncDisposable {
  readonly #client: Cluster['client']
  readonly #undos: UndoObserver
  readonly #deployment: Deployment
  readonly #trials: Trial[] = []
  readonly #running = new Map<Trial, Promise<unknown>>()
  readonly #attempts = new Map<string, Trial>()
  readonly #reached: Record<string, number> = {}
  readonly #violations: Error[] = []
  #onEvent: ((worker: string) => void) | undefined

  constructor(python: string, client: Cluster['client'], undos: UndoObserver) {
    const bootstrap = client.node.multiaddrs.map(String)
    this.#client = client
    this.#undos = undos
    this.#deployment = new Deployment({ python, bootstrap, handle: (worker, event) => this.#handle(worker, event) })
  }

  async run(seeds: readonly number[]): Promise<Report> {
    const deployment = this.#deployment
    await deployment.start()
    for (let round = 0; round * SEEDS_PER_FAULT < seeds.length; round++) {
      const own = seeds.slice(round * SEEDS_PER_FAULT, (round + 1) * SEEDS_PER_FAULT)
      await Promise.race([this.#playRound(own, FAULTS[round % FAULTS.length]!), deployment.broken])
    }
    await Promise.race([Promise.all(this.#running.values()), deployment.broken])
    return { reached: this.#reached, violations: this.#violations, served: deployment.served }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#deployment[Symbol.asyncDispose]()
  }

  /** The fault also meets the programs of earlier rounds, in their later attempts. */
  async #playRound(seeds: readonly number[], fault: Fault): Promise<void> {
    const chance = new SeededRandom(`python faults ${seeds[0]}`)
    const isCrash = fault === 'SIGKILL' || fault === 'gateway crash'
    const exposed = [...this.#running].filter(([trial]) => isCrash && trial.crashes >= MAX_CRASHES)
    await Promise.all([this.#deployment.prepare(), ...exposed.map(([, end]) => end)])
    while (this.#running.size >= MAX_RUNNING) await Promise.race(this.#running.values())
    const ends = seeds.flatMap(jobsOf).map((data) => this.#submit(data))
    let left = chance.below(MAX_GAP)
    const injected = Promise.withResolvers<void>()
    this.#onEvent = (worker) => {
      if (left === 0 && fault === 'gateway crash' && this.#running.keys().some((trial) => trial.hasOrphans)) return
      if (left-- === 0) injected.resolve(this.#inject(fault, worker, chance.below(2)))
    }
    await Promise.race([injected.promise, Promise.all(ends)])
    this.#onEvent = undefined
    if (left < 0) await injected.promise
  }

  async #inject(fault: Fault, worker: string, gateway: number): Promise<void> {
    const isWorker = fault === 'SIGTERM' || fault === 'SIGKILL'
    this.#reach(fault)
    for (const trial of this.#running.keys()) trial.disturb(fault, isWorker ? worker : undefined)
    let isClean = fault === 'gateway stop'
    if (isWorker) isClean = await this.#deployment.replaceWorker(worker, fault)
    else await this.#replaceGateway(fault, gateway)
    if (fault === 'SIGTERM') this.#reach(isClean ? 'drained' : 'killed while draining')
    for (const trial of this.#running.keys()) {
      trial.note(`the ${fault} is complete`)
      if (!isClean) trial.crashed(isWorker ? worker : undefined)
    }
  }

  /** Prefers a gateway with a channel. Requests reach every gateway, so the fault meets both kinds of worker. */
  #replaceGateway(fault: Fault, choice: number): Promise<void> {
    const held = this.#deployment.withChannels
    if (held.length > 0) this.#reach(`${fault} with a channel`)
    const index = held.length === 1 ? held[0]! : choice
    return this.#deployment.replaceGateway(index, fault === 'gateway stop' ? 'stop' : 'kill')
  }

  #submit(data: JobData): Promise<unknown> {
    const trial = new Trial(data, {
      client: this.#client,
      isUndoing: (id) => this.#undos.isUndoing(id),
      reach: (what) => this.#reach(what),
      onEvent: (worker) => this.#deployment.isServing(worker) && this.#onEvent?.(worker)
    })
    const end = trial
      .run()
      .then(
        (comparison) => this.#reach(comparison),
        (error) => this.#violations.push(error)
      )
      .finally(() => this.#running.delete(trial))
    this.#reach('programs')
    this.#trials.push(trial)
    this.#running.set(trial, end)
    return end
  }

  #handle(worker: string, event: WorkerEvent): unknown {
    const key = `${worker} ${event.attempt}`
    if (event.method === 'started')
      this.#attempts.set(key, this.#trials.findLast(({ data }) => isWithin(event.args[1].path, data.path))!)
    return this.#attempts.get(key)!.handle(worker, event)
  }

  #reach(what: string): void {
    this.#reached[what] = (this.#reached[what] ?? 0) + 1
  }
}
