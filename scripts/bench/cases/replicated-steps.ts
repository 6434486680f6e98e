/** Benchmark cases for steps and for a lone job: against DBOS and Restate, and against one Raft commit. */

import { missingPrograms } from '../baselines/broker.ts'
import { missingForIsolation } from '../harness/isolation.ts'
import { measureSolo, measureSolosInSlices } from '../harness/solo.ts'
import type { Job } from '../harness/types.ts'
import { timed } from './peers.ts'
import { type Case, type ComparedWith, p50, rate } from './types.ts'

const seconds = { warmUp: 5, measured: 5 }
const MANY = timed('steps', 'replicated-steps', { inFlight: 256, size: 10, seconds })
const LONE = timed('steps', 'replicated-steps', { size: 100, seconds })
const EMPTY: Job = { ...LONE, size: 0 }

const dbosLacks = missingPrograms('postgres', 'initdb')
const restateLacks = missingForIsolation()

const dbos = (ours: Job): ComparedWith => ({ job: { ...ours, contender: 'dbos' }, lacks: dbosLacks })
const restate = (ours: Job, voters: number): ComparedWith => ({
  name: `restate-${voters}`,
  job: { ...ours, contender: 'restate', voters, isolated: true },
  lacks: restateLacks
})

const measure: Case['measure'] = (it) => measureSolo(it)
const againstPeers = { sideBySide: true, kind: 'dbos', measure, measureBoth: measureSolosInSlices } as const
const latency = { unit: 'µs p50', value: p50 }

export const replicatedSteps: readonly Case[] = [
  {
    ...againstPeers,
    name: 'replicated-steps',
    unit: 'steps/s',
    value: rate,
    ours: MANY,
    against: [{ ...dbos(MANY), atLeast: 2 }, { ...restate(MANY, 3), atLeast: 5 }, restate(MANY, 1)]
  },
  {
    ...againstPeers,
    ...latency,
    name: 'replicated-steps-lone',
    ours: LONE,
    against: [{ ...dbos(LONE), atMost: 1 / 1.3 }, restate(LONE, 3), restate(LONE, 1)]
  },
  {
    ...againstPeers,
    ...latency,
    name: 'replicated-job-lone',
    ours: EMPTY,
    against: [dbos(EMPTY), { ...restate(EMPTY, 3), atMost: 1 / 2 }, restate(EMPTY, 1)]
  },
  {
    ...latency,
    name: 'replicated-steps-commit',
    measure,
    ours: LONE,
    against: [{ job: { ...LONE, contender: 'sends' }, atMost: 1.25 }]
  }
]
