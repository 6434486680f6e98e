/** Runs one program to its end, and passes what its Python handlers see to a ledger of its own. */

import { inspect } from 'node:util'
import { MeshError } from '../../../protocols/errors.ts'
import { type Cluster, PATIENT } from '../../../scripts/simulate/scenarios/interruptions/cluster.ts'
import type { Call } from '../../../scripts/simulate/scenarios/interruptions/interpreter.ts'
import { type Attempt, type Comparison, Ledger } from '../../../scripts/simulate/scenarios/interruptions/ledger.ts'
import { Notifier } from '../../../scripts/simulate/scenarios/interruptions/notifier.ts'
import { AGENT, type JobData, optionsOf } from '../../../scripts/simulate/scenarios/interruptions/program.ts'
import { SeededRandom } from '../../../scripts/simulate/seeded-random.ts'
import { Orphans } from './orphans.ts'
import { PLAIN } from './programs.ts'
import type { WorkerEvent } from './worker-process.ts'

/** A job that has had no event for this long is stuck. */
const STALL_MS = 180_000

export interface TrialComponents {
  readonly client: Cluster['client']
  isUndoing(id: string): boolean
  /** Counts an event that the test should reach. */
  reach(what: string): void
  /** A fault may follow this event of a worker. */
  onEvent(worker: string): void
}

interface ErrorFields {
  readonly name: string
  readonly message: string
  readonly cause?: ErrorFields
}

/** One call of a Python handler. */
interface Run {
  readonly attempt: Attempt
  readonly abort: AbortController
  readonly isUndo: boolean
  /** When each paid call that is in flight began, by path. */
  readonly paying: Map<string, number>
  /** The times of the steps that have returned, and whose callers do not have their values yet. */
  readonly returned: Map<string, number>
  readonly orphans: Orphans
  isOpen: boolean
  /** It is an undo, and its gateway may have crashed. */
  mayBeLost: boolean
}

export class Trial {
  readonly data: JobData
  /** The crashes of workers and gateways since its submission. */
  crashes = 0
  readonly #components: TrialComponents
  readonly #ledger: Ledger
  readonly #notifier: Notifier
  readonly #runs = new Map<string, Run>()
  readonly #trace: string[] = []
  readonly #stall: NodeJS.Timeout
  #eventsToCancel: number
  /** Replaces the time while the ledger gets an event that has happened earlier. */
  #eventTime: number | undefined

  constructor(data: JobData, components: TrialComponents) {
    const ledger = new Ledger(
      (text) => this.note(text),
      () => this.#eventTime ?? performance.now()
    )
    const after = (ms: number, callback: () => void) => setTimeout(callback, ms).unref()
    this.data = data
    this.#components = components
    this.#ledger = ledger
    this.#notifier = new Notifier({ ledger, client: components.client, chance: new SeededRandom(data.path) }, { after })
    this.#eventsToCancel = data.program.cancelAfter ?? Number.POSITIVE_INFINITY
    this.#stall = setTimeout(() => void this.#reportStall(), STALL_MS).unref()
    ledger.isUndoing = components.isUndoing
    ledger.onEvent = ({ process }) => components.onEvent(process)
    ledger.onActivity = (job, isStart) => {
      if (isStart) this.#notifier.started(job)
      if (this.#eventsToCancel-- === 0) this.#cancel()
    }
  }

  get hasOrphans(): boolean {
    return this.#runs.values().some(({ attempt, orphans }) => attempt.job.last === attempt && orphans.exist)
  }

  /** Rejects with the violation, the program and the trace. */
  async run(): Promise<Comparison> {
    const ledger = this.#ledger
    const checked = this.#check().catch((error) => ledger.violate('the client can call', this.data.path, { error }))
    const comparison = await Promise.race([checked, ledger.violated])
    clearTimeout(this.#stall)
    if (ledger.violation === undefined) return comparison!
    void this.#notifier.stop()
    const { message, details } = ledger.violation
    const facts = inspect(details, { depth: 6, maxStringLength: null })
    throw new Error(`${this.data.path} violates "${message}": ${facts}\n${this.#trace.join('\n')}`)
  }

  note(text: string): void {
    this.#trace.push(`${performance.now().toFixed().padStart(7)} ${text.replaceAll(this.data.path, 'job')}`)
  }

  handle(worker: string, { attempt: number, isAborted, method, args }: WorkerEvent): unknown {
    const key = `${worker} ${number}`
    this.#stall.refresh()
    if (method === 'started') return void this.#runs.set(key, this.#start(worker, args[0], args[1]))
    const run = this.#runs.get(key)!
    const { attempt } = run
    if (isAborted) run.abort.abort()
    this.#count(run, method, args[0])
    run.orphans.note(method, args[0])
    switch (method) {
      case 'left':
        return undefined
      case 'interrupted':
        return this.#interrupted(run)
      case 'rejected':
        return attempt.settled(args[0], { status: 'rejected', reason: errorOf(args[1]) })
      case 'threw':
        return attempt.threw(args[0], errorOf(args[1]), args[2])
      case 'pay':
        run.paying.set(args[1].path, performance.now())
        break
      case 'returned':
        return this.#returned(run, args[0])
      case 'settled':
        run.returned.delete(args[0].path)
        break
      case 'failed':
        run.paying.delete(args[0].path)
        break
      case 'timedOut':
        return this.#timedOut(run, args[0])
      case 'ended':
        run.isOpen = false
    }
    return Reflect.apply(Reflect.get(attempt, method), attempt, args)
  }

  /** Counts what the fault meets. Without a `worker`, it concerns all of them. */
  disturb(fault: string, worker?: string): void {
    this.note(`${fault} ${worker ?? ''}`)
    for (const { attempt, isOpen, paying } of this.#runs.values()) {
      if (!isOpen || attempt.isLost || attempt.process !== (worker ?? attempt.process)) continue
      this.#components.reach(`${fault} during a handler`)
      if (paying.size > 0) this.#components.reach(`${fault} during a step`)
    }
  }

  /** Without a `worker`, a gateway has crashed. An undo does not move, so it is lost if that gateway was its own. */
  crashed(worker?: string): void {
    const ledger = this.#ledger
    this.crashes++
    if (worker !== undefined) ledger.crashed(worker)
    else
      for (const run of this.#runs.values()) {
        const { job } = run.attempt
        run.mayBeLost ||= run.isUndo && job.last === run.attempt && ledger.isUndoing(job.id)
      }
  }

  #start(worker: string, id: string, data: JobData): Run {
    const ledger = this.#ledger
    const abort = new AbortController()
    for (const { attempt, mayBeLost } of this.#runs.values()) attempt.isLost ||= mayBeLost && attempt.job.id === id
    const attempt = ledger.started(id, data, worker, abort.signal)
    const isUndo = ledger.isUndoing(id)
    const calls = { paying: new Map(), returned: new Map(), orphans: new Orphans() }
    return { attempt, abort, isUndo, ...calls, isOpen: true, mayBeLost: false }
  }

  #count({ attempt }: Run, method: string, first: Call | string): void {
    const { reach } = this.#components
    const handler = attempt.job.data.program.type === PLAIN ? 'plain' : 'async'
    const earlier = typeof first === 'object' ? this.#ledger.outcomes.get(first.path) : undefined
    if (method === 'settled') reach(`${handler} ${earlier ? 'replayed' : 'new'} ${(first as Call).kind}`)
    else if (method === 'rejected') reach(`${handler} error`)
    else if (method === 'ended') reach(`${handler} ${first}`)
    else reach(`${handler} ${method}`)
  }

  /** A handler is not told why its attempt is over, but the record shows whether the job has parked. */
  async #interrupted(run: Run): Promise<void> {
    const { attempt } = run
    run.isOpen = false
    this.note(`${attempt.process} is interrupted in ${attempt.job.data.path}`)
    if (run.isUndo) return
    const record = await this.#components.client.node.jobs.get(AGENT, attempt.job.id, PATIENT).catch(() => undefined)
    if (record?.state !== 'scheduled' || record.waitingFor === undefined || attempt.job.last !== attempt) return
    this.#components.reach('parked')
    this.#ledger.waits.parked(attempt)
  }

  /** Steps that return within one round trip count as simultaneous, because a gateway may store either first. */
  #returned({ attempt, paying, returned }: Run, call: Call): void {
    paying.delete(call.path)
    this.#eventTime = Math.min(performance.now(), ...returned.values())
    returned.set(call.path, this.#eventTime)
    attempt.returned(call)
    this.#eventTime = undefined
  }

  /** The test reads of a timeout only after it has passed, so the delay of the retry counts from its start. */
  #timedOut({ attempt, paying }: Run, call: Call): void {
    this.#eventTime = paying.get(call.path)
    paying.delete(call.path)
    attempt.failed(call)
    this.#eventTime = undefined
  }

  #cancel(): void {
    const { path } = this.data
    this.note('cancel job')
    this.#ledger.cancelled.push(path)
    this.#components.client.node.jobs
      .cancel(AGENT, path, PATIENT)
      .catch((error: unknown) => this.#ledger.violate('a job can be cancelled', path, { error }))
  }

  async #check(): Promise<Comparison> {
    const ledger = this.#ledger
    const { jobs } = this.#components.client.node
    const { result, retries } = await this.#finish()
    const comparison = ledger.compare(this.data, result, retries)
    // A child that has lost a race may still start children of its own, which the iterator then finds.
    for (const job of ledger.jobs.values()) {
      const updates = await Array.fromAsync(jobs.watch(AGENT, job.id))
      for (const update of updates)
        if (update.kind === 'progress') this.note(`attempt ${update.attempt} has shown "${update.progress}"`)
      ledger.checkProgress(job, updates)
    }
    await this.#notifier.stop()
    for (const job of ledger.jobs.values()) {
      const record = (await jobs.get(AGENT, job.id, PATIENT))!
      ledger.waits.checkRecord(job, record)
      ledger.undos.checkRecord(job, record)
    }
    return comparison
  }

  /** Submits the job, and retries it until it succeeds. A job with `undo` steps ends at its first failure. */
  async #finish(): Promise<{ result: unknown; retries: number }> {
    const ledger = this.#ledger
    const { node, front } = this.#components.client
    const { path: id, program } = this.data
    ledger.submitted(this.data)
    await front.send(AGENT, this.data, { ...optionsOf(program), ...PATIENT, id, durable: 'replicated' })
    for (let retries = 0; ; retries++) {
      const [outcome] = await Promise.allSettled([node.jobs.result(AGENT, id)])
      if (outcome.status === 'fulfilled') return { result: outcome.value, retries }
      const hasAsked = retries < (ledger.jobs.get(id)?.ends ?? 0) || ledger.isCancelled(id)
      if (!hasAsked) ledger.violate('only its handler fails a job', id, { error: outcome.reason })
      if (program.undoes || ledger.violation !== undefined) return { result: undefined, retries }
      this.note('retry job')
      await node.jobs.retry(AGENT, id, PATIENT)
    }
  }

  async #reportStall(): Promise<void> {
    const { jobs } = this.#components.client.node
    const ids = new Set([this.data.path, ...this.#ledger.jobs.values().map(({ id }) => id)])
    const records = await Promise.all([...ids].map((id) => jobs.get(AGENT, id).catch((error) => error)))
    this.#ledger.violate('a job goes on', this.data.path, { records: records.filter((one) => !one?.finishedAt) })
  }
}

/** The ledger tells the errors of the mesh by their class. */
function errorOf({ cause, ...fields }: ErrorFields): Error {
  const error = Object.assign(new Error(), fields, cause && { cause: errorOf(cause) })
  return fields.name === 'MeshError' ? Object.setPrototypeOf(error, MeshError.prototype) : error
}
