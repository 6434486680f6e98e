/**
 * Checks that what a call has accepted is done, or the call fails. Each seed generates a program from a few of the files
 * in `patterns/`, and runs it with default options through deployments, cold starts and sleeping hosts. Each pattern
 * lists its guarantees, `program.ts` has those of every call, and `physical-limits.ts` has the excuses.
 *
 * Every third seed has topics, and so has every seed from 1,000,000. Half of those runs have no other pattern, and add
 * crashes, full disks and clock steps.
 */

import type { SeededRandom } from '../../seeded-random.ts'
import type { Scenario } from '../types.ts'
import { Cluster } from './cluster.ts'
import { Operator } from './operator.ts'
import { Broadcasts } from './patterns/broadcasts.ts'
import { Elections } from './patterns/elections.ts'
import { ExactlyOnce } from './patterns/exactly-once.ts'
import { Instances } from './patterns/instances.ts'
import { Locks } from './patterns/locks.ts'
import { Maps } from './patterns/maps.ts'
import { Messages } from './patterns/messages.ts'
import { Pipelines } from './patterns/pipelines.ts'
import { RateLimits } from './patterns/rate-limits.ts'
import { Requests } from './patterns/requests.ts'
import { Rumours } from './patterns/rumours.ts'
import { Streams } from './patterns/streams.ts'
import { Topics } from './patterns/topics/topics.ts'
import { adaptToTopics, drawPlan, type Plan } from './plan.ts'
import { type Pattern, Program } from './program.ts'
import { Workload } from './workload.ts'

type PatternClass = new (program: Program) => Pattern

const WITHOUT_VOTERS = [Messages, Broadcasts, ExactlyOnce, Requests, Streams, Pipelines, Rumours, Maps, RateLimits]
/** A control plane makes a run three times as costly, so few runs have one. */
const VOTERS_SHARE = 0.2
const FIRST_TOPICS_SEED = 1_000_000
const RUN_LIMIT_MS = 3_600_000

function drawPatterns(chance: SeededRandom, hasVoters: boolean): PatternClass[] {
  const drawn = chance.shuffled<PatternClass>(WITHOUT_VOTERS).slice(0, hasVoters ? 2 : 4)
  return [Instances, ...drawn, ...(hasVoters ? [Locks, Elections] : [])]
}

/** The seed decides on topics without a random draw, so that the seeds that mutants name keep their programs. */
function drawRun(chance: SeededRandom, seed: number): { plan: Plan; classes: PatternClass[] } {
  const hasVoters = chance.happens(VOTERS_SHARE)
  const plan = drawPlan(chance, hasVoters)
  if (seed % 3 !== 1 && seed < FIRST_TOPICS_SEED) return { plan, classes: drawPatterns(chance, hasVoters) }
  const isHarsh = chance.happens(0.5)
  const others = isHarsh ? [] : [Instances, chance.pick<PatternClass>(WITHOUT_VOTERS)]
  return { plan: adaptToTopics(chance, plan, isHarsh), classes: [Topics, ...others] }
}

export const acceptedWork: Scenario = {
  name: 'accepted-work',
  async play(sim) {
    const { plan, classes } = drawRun(sim.chance, sim.seed)
    const cluster = new Cluster(sim, plan)
    const program = new Program(sim, plan, cluster)
    const workload = new Workload(
      sim,
      cluster,
      program,
      classes.map((Class) => new Class(program))
    )
    const operator = new Operator(sim.chance, plan, cluster, workload)
    const { time, trace } = cluster.world
    cluster.note(`${classes.map(({ name }) => name).join(', ')} on ${JSON.stringify(plan)}`)
    try {
      await time.run(workload.runDuring(operator.run()), RUN_LIMIT_MS)
    } finally {
      sim.include({ messages: program.calls, faults: operator.faults, elapsed: time.now, trace: trace.lines })
    }
  }
}
