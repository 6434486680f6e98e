/** The history of a job-engine run, and what follows from it about the workers that the sender could use. */

import type { NodeEvent } from '../../../../src/index.ts'
import type { Mesh } from '../../../../src/testing/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { SENDER } from './cluster.ts'
import { AGENT, type Handler, hasEnded, type Job, QUEUE, type Run, TRANSIT_MS, type Worker } from './model.ts'

/** How long the sender may take to learn of a new handler and to connect to its worker. */
const ANNOUNCE_MS = 1_000
/** How long the sender may take to notice that a worker is silent. */
const DETECTION_MS = 8_000
/** How long the sender waits for the worker of a run, once the rest of the pool is back after an outage. */
const ADOPTION_MS = 10_000
const RECENT_EVENTS = 30

/** The fields that the checks read from the sender's events. */
interface SenderEvent {
  readonly kind: string
  readonly peer?: string
  readonly type?: string
  readonly duration?: number
  readonly coolDown?: number
  readonly reason?: string
  readonly code?: string
}

export class History {
  readonly jobs: Job[] = []
  readonly workers: Worker[] = []
  /** Until this time a job may wait because the sender has lost a worker or its own network. */
  unsettledUntil = 0
  /** The last time at which the sender listed any instance. */
  lastHostAt = -Infinity
  /** The last `jobs-waiting` event with the reason `worker-lost`. */
  lossReportedAt = -Infinity
  /** By type, when the sender last reported its pool as failing. */
  readonly failingAt = new Map<string, number>()
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #plan: string
  readonly #events: string[] = []
  readonly #lastUsableAt = new Map<string, number>()
  /** The intervals between two samples in which the sender listed an instance, or awaited a reconnecting one. */
  readonly #hosted: { from: number; to: number; isListed: boolean }[] = []
  #awaitedAt = -Infinity
  #sampledAt = 0
  #shedByEnded = 0
  /** Infinite during an outage. */
  #healedAt = -Infinity
  /** When the first worker was reachable again after the sender had lost all of them. Infinite until then. */
  #poolBackAt = -Infinity

  constructor(sim: SimulationRun, mesh: Mesh, plan: string) {
    this.#sim = sim
    this.#mesh = mesh
    this.#plan = plan
  }

  get now(): number {
    return this.#mesh.now
  }

  get inOutage(): boolean {
    return this.#healedAt === Infinity
  }

  /** How many calls all workers have shed so far. */
  get shed(): number {
    return this.workers.reduce(
      (sum, worker) => (hasEnded(worker) ? sum : sum + this.#shedBy(worker)),
      this.#shedByEnded
    )
  }

  /** The peer IDs of the instances that the sender lists. */
  listed(): string[] {
    return this.#mesh.nodes[SENDER]!.agents(AGENT).map(({ peer }) => peer)
  }

  /** Records an event in the trace and for the report of a violation. */
  note(text: string): void {
    this.#sim.note(this.#mesh, text)
    this.#events.push(`${Math.round(this.now)} ${text}`)
  }

  outageBegan(): void {
    this.note('the outage of the sender begins')
    this.#healedAt = this.#poolBackAt = Infinity
    for (const worker of this.workers) worker.reachableSince = Infinity
  }

  outageEnded(): void {
    this.note('the outage of the sender ends')
    this.#healedAt = this.now
  }

  workerEnded(worker: Worker, state: 'stopped' | 'crashed'): void {
    this.#shedByEnded += this.#shedBy(worker)
    worker.state = state
    worker.endedAt = this.now
    worker.reachableSince = Infinity
    worker.lost = state === 'crashed' || this.metOutage(this.now)
    this.note(`node-${worker.node} has ${state}${worker.lost ? ', and the sender was not told' : ''}`)
    if (worker.lost) this.unsettledUntil = Math.max(this.unsettledUntil, this.now + DETECTION_MS)
    for (const run of this.jobs.flatMap(({ runs }) => runs)) {
      if (run.handler.worker === worker && run.state === 'running') this.endRun(run, 'killed')
    }
  }

  endRun(run: Run, state: Run['state']): void {
    const { handler } = run
    run.state = state
    run.endedAt = this.now
    if (handler.running-- === handler.concurrency) handler.freeSince = this.now
  }

  settle(job: Job, outcome: string): void {
    job.outcome ??= outcome
    job.settledAt = Math.min(job.settledAt, this.now)
  }

  senderRaised(raised: NodeEvent): void {
    const { kind, peer, type, duration, coolDown, reason, code } = raised as SenderEvent
    const worker = this.workers.find((one) => one.peer === peer)
    const fields = [worker && `node-${worker.node}`, type, duration ?? coolDown, reason, code]
    this.note(`event ${[kind, ...fields].filter((field) => field !== undefined).join(' ')}`)
    if (kind === 'agent-down' && worker !== undefined) worker.lastLeftAt = this.now
    if (kind === 'jobs-waiting' && reason === 'worker-lost') this.lossReportedAt = this.now
    if (reason === 'failing') this.failingAt.set(type ?? QUEUE, this.now)
    for (const handler of worker?.handlers ?? []) {
      if (type !== undefined && type !== handler.type) continue
      if (kind === 'circuit-opened' || kind === 'circuit-closed') handler.circuitOpen = kind === 'circuit-opened'
      if (kind === 'circuit-opened' || kind === 'worker-ejected') {
        handler.suspendedUntil = Math.max(handler.suspendedUntil, this.now + (duration ?? coolDown ?? 0))
      }
    }
  }

  /** Updates which workers the sender can reach. Call it at short intervals. */
  sample(): void {
    const { now } = this
    const listed = this.listed()
    const isListed = listed.length > 0
    if (isListed) this.lastHostAt = now
    else if (this.awaitsWorker()) this.#awaitedAt = now
    if (isListed || this.#awaitedAt === now) this.#hosted.push({ from: this.#sampledAt, to: now, isListed })
    this.#sampledAt = now
    for (const worker of this.workers) this.#sampleWorker(worker, listed.includes(worker.peer))
    const anyReachable = this.workers.some(({ reachableSince }) => reachableSince <= now)
    // A sender that loses its last worker cannot tell that from an outage of its own.
    if (!anyReachable && now < this.unsettledUntil) this.#poolBackAt = Infinity
    if (this.#poolBackAt !== Infinity) return
    this.unsettledUntil = Math.max(this.unsettledUntil, now + ADOPTION_MS)
    if (anyReachable) this.#poolBackAt = now
  }

  /** Whether the sender waits for a worker to reconnect. */
  awaitsWorker(): boolean {
    return this.#mesh.nodes[SENDER]!.peers({ all: true }).some(({ reconnecting }) => reconnecting)
  }

  /** Whether an outage, or the reconnection after it, overlaps the time from `since` until now. */
  metOutage(since: number): boolean {
    return this.#healedAt + ADOPTION_MS > since
  }

  /** The lost workers to which the sender may have sent a job after `since`. */
  lostSince(since: number): Worker[] {
    return this.workers.filter(({ lost, lastListedAt }) => lost && lastListedAt + 2 * TRANSIT_MS >= since)
  }

  /** Whether the sender has met an outage or a lost worker after `since`. */
  metFault(since: number): boolean {
    return this.metOutage(since) || this.lostSince(since).length > 0
  }

  /** Whether the sender gave the worker up for dead after `since` and kept another. That looks like a crash. */
  leftAlone(worker: Worker, since: number): boolean {
    const stayed = (other: Worker): boolean => !hasEnded(other) && other.lastLeftAt < worker.lastLeftAt - DETECTION_MS
    return worker.lastLeftAt > since && this.workers.some(stayed)
  }

  /** The last time at which a job of the type was running. */
  lastProgressAt(type: string): number {
    const runs = this.jobs.flatMap((job) => (job.type === type ? job.runs : []))
    return Math.min(this.now, Math.max(...runs.map(({ endedAt }) => endedAt)))
  }

  /** The handlers of a type on workers that have not ended. */
  handlersOf(type: string): Handler[] {
    return this.workers.flatMap((worker) => (hasEnded(worker) ? [] : worker.handlers.filter((h) => h.type === type)))
  }

  /** Since when the sender has certainly been able to use the handler. It lies in the future if it cannot. */
  usableSince({ worker, registeredAt, suspendedUntil, circuitOpen }: Handler): number {
    // A half-open circuit admits one job at a time.
    if (worker.state !== 'up' || (circuitOpen && worker.handlers.some(({ running }) => running > 0))) return Infinity
    return Math.max(worker.reachableSince, registeredAt, suspendedUntil) + ANNOUNCE_MS
  }

  /** The last time at which a handler of the type was usable, busy or not. */
  lastUsableAt(type: string): number {
    return this.#lastUsableAt.get(type) ?? -Infinity
  }

  /** For how many ms after `since` the sender listed an instance. */
  hostedFor(since: number, { orAwaited = false } = {}): number {
    const periods = this.#hosted.filter(({ to, isListed }) => to > since && (isListed || orAwaited))
    return periods.reduce((sum, { from, to }) => sum + to - from, 0)
  }

  /** Until when its own outage made the sender wait for reconnecting workers. */
  get cutOffUntil(): number {
    return Math.min(this.#awaitedAt, this.#healedAt)
  }

  /** Asserts an invariant. A violation reports the job, its runs, the workers and the recent events. */
  must(holds: boolean, invariant: string, job: Job | undefined, details: Record<string, unknown> = {}): void {
    if (holds) return
    this.#sim.must(false, invariant, {
      at: Math.round(this.now),
      plan: this.#plan,
      ...details,
      ...(job && { job: describeJob(job), runs: job.runs.map(describeRun) }),
      workers: this.workers.filter((worker) => !hasEnded(worker)).map((worker) => describeWorker(worker, job)),
      events: this.#events.slice(-RECENT_EVENTS)
    })
  }

  #shedBy({ node }: Worker): number {
    return this.#mesh.nodes[node]!.counters().shed
  }

  #sampleWorker(worker: Worker, listed: boolean): void {
    const { now } = this
    if (listed) worker.lastListedAt = now
    if (hasEnded(worker)) return
    const inContact = listed && !this.inOutage
    if (inContact && !this.metOutage(now)) worker.lastContactAt = now
    worker.reachableSince = inContact && worker.state === 'up' ? Math.min(worker.reachableSince, now) : Infinity
    if (!inContact && now > this.#poolBackAt + ADOPTION_MS - ANNOUNCE_MS) worker.overdueAt = now
    for (const handler of worker.handlers) {
      if (this.usableSince(handler) <= now) this.#lastUsableAt.set(handler.type, now)
    }
  }
}

function describeJob(job: Job): string {
  const traits = [
    `${job.number}: ${job.path} ${job.type}`,
    `submitted at ${Math.round(job.submittedAt)}${job.hadHost ? '' : ' with no host listed'}`,
    `takes ${Math.round(job.duration)} ms`,
    `${job.honoursSignal ? 'honours' : 'ignores'} its signal`,
    job.key !== undefined && `key ${job.key}`,
    job.bytes > 0 && `${job.bytes} bytes`,
    job.throws > 0 && `throws ${job.throws} times`,
    job.postponements > 0 && `postpones ${job.postponements} times by ${job.postponeBy} ms`,
    job.poison && 'poison',
    job.lifetime !== undefined && `lifetime ${job.lifetime} ms`,
    job.outcome
  ]
  return traits.filter(Boolean).join(', ')
}

function describeRun({ handler, startedAt, endedAt, state }: Run): string {
  return `node-${handler.worker.node} from ${Math.round(startedAt)} to ${Math.round(endedAt)}: ${state}`
}

function describeWorker({ node, release, broken, state, reachableSince, handlers }: Worker, job?: Job): string {
  const handler = handlers.find(({ type }) => type === job?.type)
  const reach = reachableSince === Infinity ? 'unreachable' : `reachable since ${Math.round(reachableSince)}`
  const slots = handler === undefined ? 'lacks the type' : `runs ${handler.running} of ${handler.concurrency}`
  return `node-${node}: release ${release}, ${broken ? 'broken, ' : ''}${state}, ${reach}, ${slots}`
}
