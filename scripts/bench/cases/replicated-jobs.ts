/** Benchmark cases for replicated jobs: throughput against two brokers, and the cost of a large backlog. */

import { missingPrograms } from '../baselines/broker.ts'
import { missingForSync } from '../baselines/nats-cluster.ts'
import { measureInSlices, measurePair } from '../harness/pair.ts'
import { measureSolo } from '../harness/solo.ts'
import type { Job } from '../harness/types.ts'
import { timed } from './peers.ts'
import { ALONE, type Case, type ComparedWith, job, rate } from './types.ts'

const IN_FLIGHT = 256
/** Timeout in ms, sufficient for a million jobs on a slow disk. */
const LONG = 1_200_000

const queue = (contender: string): Job =>
  timed(contender, 'replicated-jobs', { inFlight: IN_FLIGHT, seconds: { warmUp: 5, measured: 5 } })

const SYNCED = { name: 'jetstream', job: queue('nats-work-queue'), lacks: missingForSync(), atLeast: 2 }
const UNSYNCED = {
  name: 'jetstream-unsynced',
  job: queue('nats-work-queue-unsynced'),
  lacks: missingPrograms('nats-server'),
  atLeast: 2
}

export const replicatedJobs: Case = {
  name: 'replicated-jobs',
  sideBySide: true,
  unit: 'jobs/s',
  measure: (it) => measurePair(it),
  measureBoth: measureInSlices,
  value: rate,
  ours: queue('jobs'),
  against: [SYNCED, UNSYNCED, { job: queue('rabbitmq'), lacks: missingPrograms('rabbitmq-server'), atLeast: 2 }]
}

const backlog = (messages: number): Job =>
  job({ contender: 'jobs', pattern: 'replicated-backlog', messages, warmUp: 10_000, bytes: 1_024, inFlight: IN_FLIGHT })
const SMALL = backlog(100_000)
const LARGE = backlog(1_000_000)

/** The cases of one size report different figures of the same measurement. */
function figure(name: string, ours: Job, unit: string, value: Case['value'], against: ComparedWith): Case {
  const measure: Case['measure'] = (it) => measureSolo(it, LONG)
  return { name: `replicated-backlog-${name}`, unit, measure, value, ours, against: [against] }
}

const memory: Case['value'] = ({ extra }) => extra!['largest voter MB']!
const failover: Case['value'] = ({ extra }) => extra!['failover ms']!
const search: Case['value'] = ({ extra }) => Math.max(extra!['search ms']!, extra!['empty search ms']!)
const submit: Case['value'] = (measurement) => 1e6 / rate(measurement)
const catchUp: Case['value'] = ({ extra, messages }) => (1e6 * extra!['catch-up s']!) / messages

const MEMORY = { name: '600-MB', limit: 600, atMost: 1 }
const FAILOVER = { name: '3-s', limit: 3_000, atMost: 1 }
const SEARCH = { name: '1-s', limit: 1_000, atMost: 1 }
/** The cost is linear if the cost per job does not grow with the backlog. */
const LINEAR = { name: '100k', job: SMALL, atMost: 1.25 }

export const replicatedBacklog: readonly Case[] = [
  figure('100k-memory', SMALL, 'MB', memory, MEMORY),
  figure('100k-failover', SMALL, 'ms', failover, FAILOVER),
  figure('1m-memory', LARGE, 'MB', memory, MEMORY),
  figure('1m-failover', LARGE, 'ms', failover, FAILOVER),
  figure('1m-search', LARGE, 'ms', search, SEARCH),
  figure('1m-submit', LARGE, 'µs each', submit, LINEAR),
  figure('1m-catch-up', LARGE, 'µs each', catchUp, LINEAR),
  figure('1m-replace', LARGE, 's', ({ extra }) => extra!['catch-up s']!, ALONE)
]

const beside = (size: number): Job =>
  job({ contender: 'waiters', pattern: 'replicated-backlog', size, messages: 300, warmUp: 0, inFlight: IN_FLIGHT })

export const replicatedWaiters: Case = {
  name: 'replicated-waiters',
  unit: 'ms',
  measure: (it) => measureSolo(it, LONG),
  value: ({ extra }) => extra!['median ms']!,
  ours: beside(100_000),
  against: [{ name: 'one-waiter', job: beside(1), atMost: 2 }]
}
