import type { Subscription } from '../../../src/pubsub/types.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { FaultInjector } from '../fault-injector.ts'
import { HEALTHY_LOSS, type SimulationRun } from '../simulation-run.ts'
import type { Scenario } from './types.ts'

interface Job {
  readonly duration: number
  starts: number
  finished: boolean
}

const PUBLISHERS = [0, 1]
const LONG_JOB_MS = 600_000

/**
 * Two publishers feed a queue group whose members crash, resubscribe and are cut off. At least once, every job
 * finishes.
 * At most once, none starts twice. After the faults, each job runs once and none waits behind a long job. A poison
 * job is given up and reported.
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

    const work = async (subscription: Subscription, isCurrent: () => boolean): Promise<void> => {
      for await (const { data } of subscription) {
        const job = jobs[data as number]!
        job.starts++
        if (job.duration > 0) await mesh.sleep(job.duration)
        if (!isCurrent()) return
        job.finished = true
      }
    }
    const join = async (i: number): Promise<void> => {
      const lives = storm.lifeOf(i)
      const agent = await mesh.nodes[i]!.agent(`worker-${++agents}`)
      const subscription = agent.subscribe('jobs', { queue: 'pool', delivery })
      void subscriptions.get(i)?.close()
      subscriptions.set(i, subscription)
      void work(subscription, () => lives() && subscriptions.get(i) === subscription)
    }
    const storm = new FaultInjector(sim, mesh, { nodes, victims, together: [], revive: join })
    await mesh.run(Promise.all(members.map(join)))
    await mesh.run(Promise.all(Array.from(subscriptions.values(), ({ ready }) => ready)))
    const planners = await mesh.run(Promise.all(PUBLISHERS.map((i) => mesh.nodes[i]!.agent('planner'))))
    const publish = (duration: number): Job => {
      const id = jobs.push({ duration, starts: 0, finished: false }) - 1
      sim.watch(mesh, `publish ${id}`, chance.pick(planners).publish('jobs', id))
      return jobs[id]!
    }
    const ids = (test: (job: Job) => boolean): number[] => jobs.flatMap((job, id) => (test(job) ? [id] : []))

    await storm.rage(chance.between(5_000, 20_000), () => {
      for (let left = chance.pick([1, 1, 8]); left > 0; left--) publish(chance.pick([0, 0, 0, 20, 1_500]))
      const i = chance.pick(victims)
      if (storm.isUp(i) && chance.happens(0.1)) sim.watch(mesh, `resubscribe ${i}`, join(i))
    })
    await mesh.advance(60_000)
    if (delivery === 'at-least-once') {
      const unfinished = (): number[] => ids(({ finished }) => !finished)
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
  }
}

/** One job in a burst ends every loop that reads it. */
async function checkPoison(sim: SimulationRun, mesh: Mesh): Promise<void> {
  const [total, maxCrashes] = [60, 3]
  const poison = sim.chance.below(total)
  const seen = { finished: 0, crashes: 0, reports: 0 }
  const work = async (subscription: Subscription): Promise<void> => {
    for await (const { data } of subscription) {
      if (data === poison) break
      seen.finished++
    }
    seen.crashes++
  }
  void (async () => {
    for await (const event of mesh.nodes[0]!.events()) {
      if (event.kind === 'queue-poisoned' && event.queue === 'fragile') seen.reports++
    }
  })()
  for (let i = 0; i <= maxCrashes; i++) {
    const agent = await mesh.run(mesh.nodes[i]!.agent('fragile'))
    const subscription = agent.subscribe('risky', { queue: 'fragile', delivery: 'at-least-once' })
    await mesh.run(subscription.ready)
    void work(subscription)
  }
  const agent = await mesh.run(mesh.nodes[0]!.agent('risky-planner'))
  await mesh.run(Promise.all(Array.from({ length: total }, (_, id) => agent.publish('risky', id))))
  const isDone = (): boolean => seen.finished === total - 1 && seen.reports > 0
  await sim.until(mesh, 'a poison job is reported and the others finish', isDone, () => seen, 30_000)
  await mesh.advance(2_000)
  sim.must(seen.crashes === maxCrashes && seen.reports === 1, 'a poison job ends maxCrashes loops', seen)
}
