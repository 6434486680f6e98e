/** The senders and workers of the worker-pool scenario. */

import type { Agent } from '../../../../src/agent/agent.ts'
import type { SendOptions } from '../../../../src/messaging/types.ts'
import type { Mesh } from '../../../../src/testing/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { Handler, Job, JobKind, PoolChecker, Process } from './checker.ts'

const TYPE = 'job.run'
/** For requests and drains: longer than any backlog of the scenario. */
const TIMEOUT_MS = 600_000

/** Timeouts and retries keep their defaults. The default message type is causally ordered. */
const SEND_OPTIONS: Record<Exclude<JobKind, 'request'>, SendOptions> = {
  plain: { type: TYPE },
  causal: {},
  durable: { type: TYPE, durable: true },
  'exactly-once': { type: TYPE, durable: true, delivery: 'exactly-once' },
  keyed: { type: TYPE }
}

interface Member {
  readonly process: Process
  readonly agent: Agent
}

/** The senders and workers of the scenario. They use only the public API and report to the checker. */
export class Pool {
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #checker: PoolChecker
  readonly #members = new Map<number, Member>()
  readonly #cancellers = new Map<Job, () => unknown>()

  constructor(sim: SimulationRun, mesh: Mesh, checker: PoolChecker) {
    this.#sim = sim
    this.#mesh = mesh
    this.#checker = checker
  }

  /** Whether the node has a registered agent that is not draining. */
  isActive(node: number): boolean {
    return this.#members.has(node)
  }

  async addSender(node: number): Promise<void> {
    const agent = await this.#mesh.nodes[node]!.agent('planner')
    this.#members.set(node, { process: { node, crashed: false }, agent })
  }

  async addWorker(node: number): Promise<void> {
    const process: Process = { node, crashed: false }
    const concurrency = this.#sim.chance.pick([1, 1, 2])
    const state = { process, concurrency, running: 0, freeSince: 0, draining: false }
    const sends: Handler = { ...state, takes: 'sends' }
    const requests: Handler = { ...state, takes: 'requests' }
    this.#note(`node-${node} joins with concurrency ${concurrency}`)
    const agent = await this.#mesh.nodes[node]!.agent('worker', {
      receive: [({ data }) => this.#run(data, sends), { concurrency }],
      handle: { [TYPE]: [({ data }) => this.#run(data, requests), { concurrency }] }
    })
    sends.freeSince = requests.freeSince = this.#mesh.now
    this.#checker.handlers.push(sends, requests)
    this.#members.set(node, { process, agent })
  }

  async drain(node: number, scope: 'agent' | 'node'): Promise<void> {
    const { process, agent } = this.#remove(node)
    const handlers = this.#checker.handlers.filter((handler) => handler.process === process)
    this.#note(`node-${node} drains its ${scope}`)
    const drained = scope === 'agent' ? agent.close() : this.#mesh.nodes[node]!.stop({ timeout: TIMEOUT_MS })
    for (const handler of handlers) handler.draining = true
    await drained
    this.#checker.drained(process)
  }

  crash(node: number): void {
    this.#remove(node).process.crashed = true
    this.#mesh.crash(node, { silent: this.#sim.chance.happens(0.4) })
  }

  /** Resolves when the sender has learnt the job's outcome. */
  async submit(node: number, kind: JobKind, duration: number): Promise<void> {
    const { process: sender, agent } = this.#members.get(node)!
    const { jobs } = this.#checker
    const key = kind === 'keyed' ? this.#sim.chance.pick(['a', 'b']) : undefined
    const job: Job = { number: jobs.length, kind, key, duration, sender, submittedAt: this.#mesh.now, runs: [] }
    jobs.push(job)
    const settled = kind === 'request' ? this.#request(agent, job) : this.#send(agent, job, SEND_OPTIONS[kind])
    this.#sim.watch(this.#mesh, `job ${job.number} (${kind}, ${Math.round(duration)} ms) from node-${node}`, settled)
    await settled.then(
      () => sender.crashed || this.#checker.succeeded(job),
      (error: unknown) => sender.crashed || this.#checker.failed(job, error)
    )
  }

  /** Cancels a random share of the unsettled requests and stored sends. */
  cancelSome(share: number): void {
    for (const [job, cancel] of this.#cancellers) {
      if (job.outcome !== undefined || job.sender.crashed || !this.#sim.chance.happens(share)) continue
      this.#note(`job ${job.number} is cancelled`)
      job.cancelledAt = this.#mesh.now
      this.#cancellers.delete(job)
      cancel()
    }
  }

  async #request(agent: Agent, job: Job): Promise<void> {
    const controller = new AbortController()
    this.#cancellers.set(job, () => controller.abort())
    await agent.request('worker', job.number, { type: TYPE, timeout: TIMEOUT_MS, signal: controller.signal })
  }

  async #send(agent: Agent, job: Job, options: SendOptions): Promise<void> {
    const receipt = await agent.send('worker', job.number, { ...options, key: job.key, to: 'one' })
    if (receipt.status === 'stored' && !job.sender.crashed) {
      job.stored = true
      this.#cancellers.set(job, () => agent.cancel(receipt.id))
    }
    await receipt.settled
  }

  /** Ignores `ctx.signal` on purpose: a cancelled job must keep its slot until it returns. */
  async #run(number: number, handler: Handler): Promise<void> {
    const { process } = handler
    if (process.crashed) return
    const job = this.#checker.jobs[number]!
    this.#note(`job ${number} starts on node-${process.node}`)
    const run = this.#checker.runStarted(job, handler)
    await this.#mesh.sleep(job.duration)
    if (process.crashed) return
    this.#note(`job ${number} ends on node-${process.node}`)
    this.#checker.runFinished(run)
  }

  #remove(node: number): Member {
    const member = this.#members.get(node)!
    this.#members.delete(node)
    return member
  }

  #note(text: string): void {
    this.#sim.note(this.#mesh, text)
  }
}
