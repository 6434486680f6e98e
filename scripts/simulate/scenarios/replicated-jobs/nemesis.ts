/** Injects the faults of Jepsen's analysis of NATS 2.12.1 into a cluster, and then checks its history. */

import { VOTER_FAULTS, VoterNemesis } from '../paged-groups/voter-nemesis.ts'
import { checkHistory } from './checker.ts'
import { type Cluster, DISKLESS_WORKER, HOSTS, SUBMITTER, WORKER } from './cluster.ts'
import type { HistoryEntry } from './history.ts'
import type { JobPlan } from './plan.ts'

/** Longer than an election and a lease together, so that a new leader must adopt the attempt or repeat it. */
const LONG_JOB_MS = 8_000

export const FAULTS = {
  ...VOTER_FAULTS,
  'loss of the leader alone': (nemesis) => nemesis.changeLeader(),
  'loss of a worker after its commit': (nemesis) => nemesis.loseCommitter()
} satisfies Record<string, (nemesis: Nemesis) => Promise<void>>

export type Fault = keyof typeof FAULTS

/** While the voters suffer their faults, the workers and the submitter are killed, paused and cut off at random. */
export class Nemesis extends VoterNemesis {
  readonly #cluster: Cluster
  #ownJobs = 0

  constructor(cluster: Cluster) {
    super(cluster, [WORKER, DISKLESS_WORKER, SUBMITTER])
    this.#cluster = cluster
  }

  /** Starts the hosts and injects the faults. Throws a `Violation` if a guarantee does not hold. */
  async run(faults: readonly Fault[]): Promise<void> {
    const cluster = this.#cluster
    for (const host of [...this.voters, WORKER, DISKLESS_WORKER, SUBMITTER]) await cluster.start(host)
    await this.recovered()
    await cluster.setLoad(true)
    for (const fault of faults) {
      await this.progress(6)
      cluster.note(fault)
      this.faults++
      await FAULTS[fault](this)
      await cluster.heal()
      await this.recovered()
    }
    await this.progress(1)
    await cluster.setLoad(false)
    const plans = this.#plans()
    try {
      await this.#finished(plans)
      await cluster.audit(plans)
    } catch (error) {
      // The history names the job, and may show the cause.
      await cluster.read(plans)
      checkHistory(cluster.history())
      throw error
    }
    checkHistory(cluster.history())
  }

  /** Jobs end before, during and long after the election. Their workers stay reachable. */
  async changeLeader(): Promise<void> {
    const cluster = this.#cluster
    const { chance } = cluster
    const plans = [200, 1_000, LONG_JOB_MS].map((duration): JobPlan => {
      return { id: `steady-${this.#ownJobs++}`, kind: 'steady', duration, steps: 4, bytes: 32 }
    })
    const leader = await this.leader()
    for (const plan of plans.toReversed()) await cluster.until('jobs are accepted', () => cluster.submit(plan))
    const hasStarted = ({ id }: JobPlan): boolean => this.#entries('started').some((entry) => entry.id === id)
    await cluster.until('a job starts', async () => plans.every(hasStarted))
    const how = chance.pick(['crash', 'pause', 'isolate', 'isolate from voters'])
    cluster.note(`${how} host ${leader}`)
    if (how === 'crash') await cluster.crash(leader)
    else if (how === 'pause') cluster.pause(leader)
    else await this.isolate(leader, how === 'isolate' ? HOSTS : this.voters)
    await cluster.wait(LONG_JOB_MS / 4)
    await cluster.setLoad(false)
    await cluster.wait(LONG_JOB_MS * 0.75)
    await this.#finished(plans)
    await cluster.setLoad(true)
    if (how === 'crash') await cluster.start(leader)
  }

  /** The worker of an exactly-once job vanishes before it can report its commit. The leader may crash too. */
  async loseCommitter(): Promise<void> {
    const cluster = this.#cluster
    const { chance } = cluster
    const plan: JobPlan = { id: `commit-${this.#ownJobs++}`, kind: 'commit', duration: 500, steps: 0, bytes: 32 }
    const committer = (): string | undefined => this.#entries('committed').find(({ id }) => id === plan.id)?.host
    await cluster.until('jobs are accepted', () => cluster.submit(plan))
    await cluster.until('a job starts', async () => committer() !== undefined)
    const crashes = committer() === `host-${WORKER}`
    if (crashes) await cluster.crash(WORKER)
    else await this.isolate(DISKLESS_WORKER, HOSTS)
    if (chance.happens(0.4)) await this.restart(await this.leader())
    await cluster.wait(chance.pick([500, LONG_JOB_MS]))
    if (crashes) await cluster.start(WORKER)
  }

  /** Lets `ms` pass, perhaps after a fault of a worker or the submitter. None of these stops jobs being accepted. */
  protected async disturb(ms: number): Promise<void> {
    const cluster = this.#cluster
    const { chance } = cluster
    if (chance.happens(0.5)) {
      const worker = chance.pick([WORKER, DISKLESS_WORKER])
      const fault = chance.pick([
        () => this.restart(worker),
        () => this.restart(SUBMITTER),
        () => cluster.pause(worker),
        () => this.isolate(worker, chance.shuffled(this.voters).slice(chance.below(3)))
      ])
      this.faults++
      await fault()
    }
    cluster.disturbLink?.(HOSTS)
    await cluster.wait(ms)
  }

  /** Waits until `count` more submissions have been accepted. */
  protected progress(count: number): Promise<void> {
    const enough = this.#entries('accepted').length + count
    return this.#cluster.until('jobs are accepted', async () => this.#entries('accepted').length >= enough)
  }

  protected async readAll(): Promise<void> {
    await this.#cluster.read(this.#plans())
  }

  async #finished(plans: readonly JobPlan[]): Promise<void> {
    let unfinished = plans
    let delay = 100
    await this.#cluster.until('every job finishes after the faults', async () => {
      unfinished = await this.#cluster.read(unfinished)
      if (unfinished.length > 0) await this.#cluster.wait((delay = Math.min(1.5 * delay, 3_000)))
      return unfinished.length === 0
    })
  }

  #plans(): JobPlan[] {
    return [...new Map(this.#entries('submitting').map(({ id, plan }) => [id, plan])).values()]
  }

  #entries<Kind extends HistoryEntry['kind']>(kind: Kind): (HistoryEntry & { kind: Kind })[] {
    return this.#cluster.history().filter((entry): entry is HistoryEntry & { kind: Kind } => entry.kind === kind)
  }
}
