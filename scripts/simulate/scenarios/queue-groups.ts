import type { Subscription } from '../../../src/pubsub/common/types.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { FaultInjector } from '../fault-injector.ts'
import { HEALTHY_LOSS, type SimulationRun } from '../simulation-run.ts'
import type { Scenario } from './types.ts'

interface Job {
  readonly duration: number
  starts: number
  /** Runs during which the member's node crashed. */
  crashes: number
  /** For each finished run, whether its node still lives. */
  readonly finishers: (() => boolean)[]
}

const PUBLISHERS = [0, 1]
const LONG_JOB_MS = 600_000
/** The first attempt and the default `limits.maxRetries`. */
const ATTEMPTS = 4
/** The default `limits.maxCrashes`. */
const MAX_CRASHES = 3

/**
 * Two publishers feed a queue group whose members crash, resubscribe and are cut off. At least once, every job
 * finishes.
 * At most once, none starts twice. After the faults, each job runs once and none waits behind a long job. A poison
 * job becomes a dead letter. A group collects while it has no member, and a publisher's outage repeats no run.
 * While every member throws, no job is lost.
 */
export const queueGroups: Scenario = {
  name: 'queue-groups',
  async play(sim) {
    const { chance } = sim
    const nodes = 4 + chance.below(2)
    const overlay = { type: chance.pick(['full-mesh', 'hyparview', 'tree'] as const) }
    const delivery = chance.pick(['at-most-once', 'at-least-once'] as const)
    const mesh = await sim.mesh({
      nodes: Array.from({ length: nodes }, () => ({ overlay })),
      ...sim.network(HEALTHY_LOSS)
    })
    const members = Array.from({ length: nodes - 1 }, (_, i) => i + 1)
    const victims = members.slice(1)
    const jobs: Job[] = []
    const subscriptions = new Map<number, Subscription>()
    let agents = 0

    const work = async (subscription: Subscription, lives: () => boolean, isCurrent: () => boolean): Promise<void> => {
      for await (const { data } of subscription) {
        const job = jobs[data as number]!
        job.starts++
        if (job.duration > 0) await mesh.sleep(job.duration)
        if (!lives()) job.crashes++
        if (!lives() || !isCurrent()) return
        job.finishers.push(lives)
      }
    }
    const join = async (i: number): Promise<void> => {
      const lives = storm.lifeOf(i)
      const agent = await mesh.nodes[i]!.agent(`worker-${++agents}`)
      const subscription = agent.subscribe('jobs', { queue: 'pool', delivery })
      void subscriptions.get(i)?.close()
      subscriptions.set(i, subscription)
      void work(subscription, lives, () => subscriptions.get(i) === subscription)
    }
    const storm = new FaultInjector(sim, mesh, { nodes, victims, together: [], revive: join })
    await mesh.run(Promise.all(members.map(join)))
    await mesh.run(Promise.all(Array.from(subscriptions.values(), ({ ready }) => ready)))
    const planners = await mesh.run(Promise.all(PUBLISHERS.map((i) => mesh.nodes[i]!.agent('planner'))))
    const publish = (duration: number): Job => {
      const id = jobs.push({ duration, starts: 0, crashes: 0, finishers: [] }) - 1
      sim.watch(mesh, `publish ${id}`, chance.pick(planners).publish('jobs', id))
      return jobs[id]!
    }
    const ids = (test: (job: Job) => boolean): number[] => jobs.flatMap((job, id) => (test(job) ? [id] : []))

    // A crash after a run can lose its acknowledgement. It counts only if it precedes the dead letter.
    const crashesAfterRuns = new Map<string, number[]>()
    const watchDeadLetters = async (i: number): Promise<void> => {
      for await (const event of mesh.nodes[i]!.events()) {
        if (event.kind !== 'dead-letter') continue
        const perJob = jobs.map(({ finishers }) => finishers.filter((lives) => !lives()).length)
        crashesAfterRuns.set(event.id, perJob)
      }
    }
    for (const i of PUBLISHERS) void watchDeadLetters(i)

    await storm.rage(chance.between(5_000, 20_000), () => {
      for (let left = chance.pick([1, 1, 8]); left > 0; left--) publish(chance.pick([0, 0, 0, 20, 1_500]))
      const i = chance.pick(victims)
      if (storm.isUp(i) && chance.happens(0.1)) sim.watch(mesh, `resubscribe ${i}`, join(i))
    })
    await mesh.advance(60_000)
    if (delivery === 'at-least-once') {
      const letters = await mesh.run(
        Promise.all(PUBLISHERS.map((i) => Array.fromAsync(mesh.nodes[i]!.deadLetters.list())))
      )
      const dead = letters.flat().map(({ data }) => jobs[data as number]!)
      const crashes = letters
        .flat()
        .map(({ id, data }) => jobs[data as number]!.crashes + (crashesAfterRuns.get(id)?.[data as number] ?? 0))
      sim.must(
        crashes.every((count) => count >= MAX_CRASHES),
        'only real crashes make a dead letter',
        { dead, crashes }
      )
      const unfinished = (): number[] => ids((job) => job.finishers.length === 0 && !dead.includes(job))
      await sim.until(
        mesh,
        'every job finishes',
        () => unfinished().length === 0,
        () => ({ jobs: unfinished() })
      )
    } else {
      const repeated = ids(({ starts }) => starts > 1)
      sim.must(repeated.length === 0, 'no job starts twice', { repeated })
    }

    const calm = Array.from({ length: 80 }, (_, i) => publish(i === 40 ? LONG_JOB_MS : 0))
    await sim.until(
      mesh,
      'no job waits while a member is idle',
      () => calm.every(({ starts }) => starts > 0),
      undefined,
      15_000
    )
    await mesh.advance(12_000)
    sim.must(
      calm.every(({ starts }) => starts === 1),
      'without faults each job starts once'
    )
    await checkPoison(sim, mesh)
    await checkRestart(sim, mesh)
    await checkOutage(sim, mesh, nodes)
    await checkFailingPool(sim, mesh)
  }
}

/** Adds an at-least-once member, whose loop starts again after an error, to the group and topic `name`. */
async function addMember(
  mesh: Mesh,
  node: number,
  name: string,
  handle: (job: number) => unknown
): Promise<Subscription> {
  const agent = await mesh.run(mesh.nodes[node]!.agent(name))
  const subscription = agent.subscribe(name, { queue: name, delivery: 'at-least-once' })
  await mesh.run(subscription.ready)
  const work = async (): Promise<void> => {
    for await (const { data } of subscription) await handle(data as number)
  }
  const restart = (): Promise<void> => work().catch(restart)
  void restart()
  return subscription
}

async function publishBurst(mesh: Mesh, topic: string, total: number): Promise<void> {
  const agent = await mesh.run(mesh.nodes[0]!.agent(`${topic}-planner`))
  await mesh.run(Promise.all(Array.from({ length: total }, (_, id) => agent.publish(topic, id))))
}

/** One job in a burst fails on every member. In some runs a further member fails every job. */
async function checkPoison(sim: SimulationRun, mesh: Mesh): Promise<void> {
  const { chance } = sim
  const total = 60
  const poison = chance.below(total)
  const seen = { finished: 0, attempts: 0, reports: 0, wasted: 0 }
  void (async () => {
    for await (const event of mesh.nodes[0]!.events()) {
      if (event.kind === 'dead-letter' && event.agent === 'risky') seen.reports++
    }
  })()
  const healthy = 1 + chance.below(3)
  const members = healthy + chance.below(2)
  for (let i = 0; i < members; i++) {
    await addMember(mesh, i, 'risky', async (job) => {
      if (job === poison) seen.attempts++
      else if (i === healthy) seen.wasted++
      if (job === poison || i === healthy) throw new Error('The job failed.')
      await mesh.sleep(100)
      seen.finished++
    })
  }
  await publishBurst(mesh, 'risky', total)
  const isDone = (): boolean => seen.finished === total - 1 && seen.reports > 0
  await sim.until(mesh, 'a poison job becomes a dead letter and the others finish', isDone, () => seen, 30_000)
  await mesh.advance(2_000)
  sim.must(seen.attempts === ATTEMPTS && seen.reports === 1, 'a poison job is retried maxRetries times', seen)
  sim.must(seen.wasted <= 10, 'a broken member is ejected', seen)
}

/** Every member throws for a while, from the first job or a later one. */
async function checkFailingPool(sim: SimulationRun, mesh: Mesh): Promise<void> {
  const { chance } = sim
  const total = 60
  const [healthyRuns, duration] = [chance.below(20), chance.between(2_000, 12_000)]
  const seen = { finished: 0, upAt: Number.POSITIVE_INFINITY }
  for (let i = chance.below(3); i >= 0; i--) {
    await addMember(mesh, i, 'model', async () => {
      if (seen.finished >= healthyRuns) {
        seen.upAt = Math.min(seen.upAt, mesh.now + duration)
        if (mesh.now < seen.upAt) throw new Error('The model is down.')
      }
      seen.finished++
    })
  }
  await publishBurst(mesh, 'model', total)
  const isDone = (): boolean => seen.finished === total
  await sim.until(mesh, 'no job is lost or slow after every member has failed', isDone, () => seen, duration + 20_000)
}

async function checkRestart(sim: SimulationRun, mesh: Mesh): Promise<void> {
  const finished = new Set<number>()
  await (await addMember(mesh, 1, 'nightly', () => {})).close()
  await mesh.advance(sim.chance.between(0, 5_000))
  await publishBurst(mesh, 'nightly', 10)
  await addMember(mesh, 2, 'nightly', (job) => finished.add(job))
  await sim.until(
    mesh,
    'a group collects while its last member restarts',
    () => finished.size === 10,
    undefined,
    30_000
  )
}

/** The publisher is cut off while two jobs run. They end before, during or after the outage. */
async function checkOutage(sim: SimulationRun, mesh: Mesh, nodes: number): Promise<void> {
  const { chance } = sim
  const others = Array.from({ length: nodes - 1 }, (_, i) => i + 1)
  const seen = { starts: 0 }
  for (const i of others) {
    await addMember(mesh, i, 'long', () => {
      seen.starts++
      return mesh.sleep(chance.between(2_000, 40_000))
    })
  }
  await publishBurst(mesh, 'long', 2)
  await sim.until(mesh, 'both jobs start', () => seen.starts === 2, undefined, 15_000)
  mesh.partition([0], others)
  await mesh.advance(chance.between(15_000, 25_000))
  mesh.heal()
  await mesh.advance(45_000)
  sim.must(seen.starts === 2, 'a run that survives an outage of its publisher is not repeated', seen)
}
