/** Checks that deployments, crashes and changes of leader do not change what a job does. See `ledger.ts`. */

import { sleep } from '../../../../src/base/deadline.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { Violation } from '../../violation.ts'
import { VoterNemesis } from '../paged-groups/voter-nemesis.ts'
import type { Scenario } from '../types.ts'
import { CLIENT, type Cluster, PATIENT, WORKERS } from './cluster.ts'
import { CommandCluster } from './command-cluster.ts'
import { HttpCluster } from './http-cluster.ts'
import type { Comparison } from './ledger.ts'
import { NodeCluster } from './node-cluster.ts'
import { Notifier } from './notifier.ts'
import { addPlainCode } from './plain-code.ts'
import { AGENT, isWithin, type JobData, optionsOf, type Program, QUOTA } from './program.ts'
import { UndoObserver } from './undo-observer.ts'

const JOBS = 3
const PLAIN_CODE_SHARE = 0.5
const LATE_UNDO_MS = 10_000
const MAX_FAULTS = 4
/** The most events of handlers between two faults. The long gap reaches the late attempts of a job. */
const MAX_GAPS = [16, 16, 16, 64]
/** A third crash in a row would fail a job with `ERR_POISON`. */
const MAX_CRASHES = 2
/** In a program with waits, some faults come late enough to meet a job that is parking or parked. */
const MAX_LATE_FAULT_MS = 1_500

interface FinishedJob {
  readonly data: JobData
  readonly result?: unknown
  readonly retries: number
  readonly hasDiverged?: boolean
}

class Nemesis extends VoterNemesis {
  readonly comparisons: Comparison[] = []
  readonly #cluster: Cluster
  /** For each job that the client will cancel, the number of events until then. */
  readonly #eventsToCancel = new Map<JobData, number>()
  #crashes = 0

  constructor(cluster: Cluster) {
    super(cluster, [])
    this.#cluster = cluster
    this.voters = cluster.voters
  }

  async run(): Promise<void> {
    const cluster = this.#cluster
    const { chance, ledger } = cluster
    const jobs = Array.from({ length: JOBS }, (_, index) => ({
      path: `job-${index}`,
      round: 0,
      program: this.#generate()
    }))
    for (const host of [...this.voters, ...WORKERS, CLIENT]) await cluster.start(host)
    if (cluster.dialect === 'waits') await cluster.run(cluster.client.node.jobs.limit({ resource: 'calls' }, QUOTA))
    ledger.drawDelay = (maxMs) => chance.pick([0, chance.below(maxMs), maxMs])
    const notifier = new Notifier(cluster, cluster.world.time.clock())
    ledger.onActivity = (job, isStart) => {
      if (isStart) notifier.started(job)
      this.#countDown(job.data.path)
    }
    const finished = Promise.all(jobs.map((data) => this.#finish(data)))
    const ended = Promise.race([finished, ledger.violated]).then(() => undefined)
    // The jobs may end while a fault is being injected.
    ended.catch(() => {})
    for (; this.faults < MAX_FAULTS; this.faults++) {
      const process = await cluster.run(Promise.race([this.#nextEvent(), ended]))
      if (process === undefined) break
      if (chance.happens(0.5)) await cluster.wait(chance.between(0, 40))
      else if (cluster.dialect === 'waits' && chance.happens(0.4)) await cluster.wait(chance.below(MAX_LATE_FAULT_MS))
      await this.#interrupt(process)
    }
    await cluster.run(ended)
    if (ledger.violation !== undefined) throw ledger.violation
    for (const { data, result, retries, hasDiverged } of await finished) {
      this.comparisons.push(hasDiverged ? 'diverged' : ledger.compare(data, result, retries))
      cluster.note(`${data.path} is ${this.comparisons.at(-1)}`)
    }
    await cluster.run(Promise.race([this.#checkProgress(), ledger.violated]))
    if (cluster.dialect === 'waits') await cluster.run(notifier.stop().then(() => this.#checkRecords()))
    if (ledger.violation !== undefined) throw ledger.violation
  }

  #generate(): Program {
    const { chance } = this.#cluster
    const program = this.#cluster.generate()
    return chance.happens(PLAIN_CODE_SHARE) ? addPlainCode(program, chance, this.#cluster) : program
  }

  /** Submits a job, and retries it until it succeeds. A job with `undo` steps ends at its first failure. */
  async #finish(data: JobData): Promise<FinishedJob> {
    const { ledger, client } = this.#cluster
    const { path: id, program } = data
    ledger.submitted(data)
    if (program.cancelAfter !== undefined) this.#eventsToCancel.set(data, program.cancelAfter)
    await client.front.send(AGENT, data, { ...optionsOf(program), ...PATIENT, id, durable: 'replicated' })
    for (let retries = 0; ; retries++) {
      const [outcome] = await Promise.allSettled([client.node.jobs.result(AGENT, id)])
      if (outcome.status === 'fulfilled') return { data, result: outcome.value, retries }
      if (outcome.reason.code === 'ERR_REPLAY_DIVERGED') {
        const isExplained = ledger.jobs.get(id)?.hasDiverged === true
        ledger.must(isExplained, 'only an unlisted class makes a replay diverge', id, { error: outcome.reason })
        return { data, retries, hasDiverged: true }
      }
      const hasAsked = retries < (ledger.jobs.get(id)?.ends ?? 0) || ledger.isCancelled(id)
      if (!hasAsked) ledger.violate('only its handler fails a job', id, { error: outcome.reason })
      if (program.undoes) return { data, retries }
      ledger.note(`retry ${id}`)
      await client.node.jobs.retry(AGENT, id, PATIENT)
    }
  }

  #countDown(path: string): void {
    const { ledger, client } = this.#cluster
    for (const [data, left] of this.#eventsToCancel) {
      if (!isWithin(path, data.path)) continue
      this.#eventsToCancel.set(data, left - 1)
      if (left !== 0) continue
      ledger.note(`cancel ${data.path}`)
      ledger.cancelled.push(data.path)
      client.node.jobs
        .cancel(AGENT, data.path, PATIENT)
        .catch((error: unknown) => ledger.violate('a job can be cancelled', data.path, { error }))
    }
  }

  /** Resolves with the worker of one of the next events, and prefers those that closely follow an error. */
  #nextEvent(): Promise<string> {
    const { chance, ledger } = this.#cluster
    let left = chance.below(chance.pick(MAX_GAPS))
    return new Promise((resolve) => {
      ledger.onEvent = ({ process }, isError) => {
        if (isError && chance.happens(0.5)) left = Math.min(left, chance.below(3))
        if (left-- === 0) resolve(process)
      }
    })
  }

  async #interrupt(process: string): Promise<void> {
    const cluster = this.#cluster
    const fault = cluster.chance.pick(['handover', 'handover', 'handover', 'handover', 'crash', 'crash', 'leader'])
    if (fault === 'leader') await this.#changeLeader()
    else if (fault === 'crash' && this.#crashes++ < MAX_CRASHES) await cluster.kill(process)
    else await cluster.handOver(process)
  }

  /** A single voter starts a new term, and rebuilds the leader's state from its disk. */
  async #changeLeader(): Promise<void> {
    const cluster = this.#cluster
    const leader = await this.leader()
    cluster.note(`change the leader of ${this.voters.length} voters`)
    await (cluster.chance.happens(0.5) ? cluster.deploy(leader) : this.restart(leader))
  }

  async #checkProgress(): Promise<void> {
    const { ledger, client } = this.#cluster
    // A child that has lost a race may still start children of its own.
    for (let checked = 0; checked < ledger.jobs.size; ) {
      const jobs = [...ledger.jobs.values()].slice(checked)
      checked += jobs.length
      const checks = jobs.map(async (job) => {
        ledger.checkProgress(job, await Array.fromAsync(client.node.jobs.watch(AGENT, job.id)))
      })
      await Promise.all(checks)
    }
  }

  async #checkRecords(): Promise<void> {
    const { ledger, client, isLocal, warned } = this.#cluster
    const checks = Array.from(ledger.jobs.values(), async (job) => {
      const record = (await client.node.jobs.get(AGENT, job.id, PATIENT))!
      ledger.waits.checkRecord(job, record)
      ledger.undos.checkRecord(job, record)
      const owed = (): string | undefined =>
        isLocal && !warned['job-result-dropped'].has(job.id) ? ledger.undos.owedLateCall(job) : undefined
      // The worker first asks the leader whether the job is over.
      if (owed() !== undefined) await sleep(this.#cluster.world.time.clock(), LATE_UNDO_MS)
      ledger.must(owed() === undefined, 'a late call is undone, repeated or reported', owed() ?? job.id)
    })
    await Promise.all(checks)
  }

  protected async disturb(): Promise<void> {}
  protected async progress(): Promise<void> {}
  protected async readAll(): Promise<void> {}
}

function scenarioOf(name: string, createCluster: (sim: SimulationRun) => Cluster): Scenario {
  return {
    name,
    async play(sim) {
      const cluster = createCluster(sim)
      const nemesis = new Nemesis(cluster)
      using observer = new UndoObserver()
      cluster.ledger.isUndoing = (id) => observer.isUndoing(id)
      observer.onParked = (...parked) => cluster.ledger.parked(...parked)
      try {
        await nemesis.run()
        await cluster.stop()
        sim.tallied.push(...nemesis.comparisons.map((comparison) => `jobs ${comparison}`))
        sim.tallied.push(...Array.from(cluster.warned['job-replay-stalled'], () => 'stalled replays'))
        sim.tallied.push(...Array.from(cluster.warned['job-replay-slow'], () => 'slow replays'))
        sim.tallied.push(...Array.from(cluster.warned['job-replay-changed'], () => 'changed replays'))
      } catch (error) {
        sim.violation = cluster.ledger.violation ?? (error instanceof Violation ? error : undefined)
        throw error
      } finally {
        const { time, trace } = cluster.world
        sim.include({
          messages: cluster.ledger.jobs.size,
          faults: nemesis.faults,
          elapsed: time.now,
          trace: trace.lines
        })
      }
    }
  }
}

export const interruptions = scenarioOf('interruptions', (sim) => new NodeCluster(sim, 'node'))
export const waitInterruptions = scenarioOf('wait-interruptions', (sim) => new NodeCluster(sim, 'waits'))
export const commandInterruptions = scenarioOf('command-interruptions', (sim) => new CommandCluster(sim))
export const httpInterruptions = scenarioOf('http-interruptions', (sim) => new HttpCluster(sim))
