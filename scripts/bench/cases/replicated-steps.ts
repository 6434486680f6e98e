/** Benchmark cases for the steps of replicated jobs: against DBOS, and against one Raft commit. */

import { missingPrograms } from '../baselines/broker.ts'
import { measureSolo } from '../harness/solo.ts'
import type { Job } from '../harness/types.ts'
import { timed } from './peers.ts'
import { type Case, p50, rate } from './types.ts'

const seconds = { warmUp: 5, measured: 5 }
const many = (contender: string): Job => timed(contender, 'replicated-steps', { inFlight: 256, size: 10, seconds })
const lone = (contender: string): Job => timed(contender, 'replicated-steps', { size: 100, seconds })

const measure: Case['measure'] = (it) => measureSolo(it)
const againstDbos = { lacks: missingPrograms('postgres', 'initdb'), sideBySide: true, kind: 'dbos', measure } as const
const latency = { unit: 'µs p50', value: p50, ours: lone('steps') }

export const replicatedSteps: readonly Case[] = [
  {
    ...againstDbos,
    name: 'replicated-steps',
    unit: 'steps/s',
    value: rate,
    ours: many('steps'),
    against: [{ job: many('dbos'), atLeast: 2 }]
  },
  { ...againstDbos, ...latency, name: 'replicated-steps-lone', against: [{ job: lone('dbos') }] },
  { ...latency, name: 'replicated-steps-commit', measure, against: [{ job: lone('sends'), atMost: 1.25 }] }
]
