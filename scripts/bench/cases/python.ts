/** Benchmark cases for one worker process on the Python package. */

import { missingPrograms } from '../baselines/broker.ts'
import { measureSolo } from '../harness/solo.ts'
import { missingPython } from '../ours/python/interpreter.ts'
import { type Case, job, rate } from './types.ts'

const DEADLINE_MS = 900_000
const WAITING = 10_000

const common = {
  runs: 3,
  lacks: missingPrograms() ?? missingPython(),
  measure: (it) => measureSolo(it, DEADLINE_MS)
} satisfies Partial<Case>

/** V8 needs a long warm-up to optimise the gateway and the voters. Celery needs none, and is slower to fill. */
const EMPTY = job({ contender: 'python-async', pattern: 'python', warmUp: 15_000, messages: 15_000, inFlight: 256 })
const celery = {
  job: { ...EMPTY, contender: 'celery', warmUp: 1_000, messages: 5_000 },
  lacks: missingPrograms('redis-server') ?? missingPython('celery', 'redis')
}
const jobs = { ...common, kind: 'python jobs', unit: 'jobs/s', value: rate }

const streams = (size: number): Case => ({
  ...common,
  name: `python-streams-${size}`,
  unit: 'ms p99',
  value: ({ p99 }) => p99! / 1_000,
  ours: job({ contender: 'python-streams', pattern: 'python', size, messages: 500, warmUp: 250 }),
  against: [{ name: '250-ms', limit: 250, atMost: 1 }]
})

const waiting = (loop: 'asyncio' | 'uvloop'): Case => ({
  ...common,
  name: `python-waiting-${loop}`,
  lacks: common.lacks ?? missingPython(loop),
  unit: 'jobs per connection',
  value: ({ messages, extra }) => messages / extra!['connections']!,
  ours: job({
    contender: `python-${loop}`,
    pattern: 'python',
    size: WAITING,
    messages: 1,
    inFlight: 256,
    seconds: { warmUp: 0, measured: 5 }
  }),
  against: [{ name: 'one-connection', limit: WAITING, atLeast: 1 }]
})

export const pythonCases: readonly Case[] = [
  { ...jobs, name: 'python-jobs-async', ours: EMPTY, against: [{ ...celery, atLeast: 5 }] },
  { ...jobs, name: 'python-jobs-plain', ours: { ...EMPTY, contender: 'python-plain' }, against: [celery] },
  streams(100),
  streams(500),
  waiting('asyncio'),
  waiting('uvloop')
]
