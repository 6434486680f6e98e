/** Mutants of the takeover of a job from a gateway that has gone. */

import type { Mutant } from './types.ts'

const TAKEOVER = { guarantee: 'the job of an HTTP worker outlives its gateway', scenario: 'http-workers' } as const

export const httpWorkers: readonly Mutant[] = [
  {
    ...TAKEOVER,
    name: 'a gateway does not ask the leader for the holder of a job',
    soon: true,
    file: 'src/gateways/http2/workers/assignment-router.ts',
    find: 'const open = this.#takeovers.get(key)',
    replace: 'const open = Promise.resolve(undefined)'
  },
  {
    ...TAKEOVER,
    name: 'a new leader forgets that a run is portable',
    file: 'src/jobs/leader/job-send.ts',
    find: "recorded.kind === 'running' ? setbacks?.portable : undefined",
    replace: 'undefined'
  },
  {
    ...TAKEOVER,
    name: 'a stopping gateway interrupts the jobs of its workers',
    file: 'src/jobs/worker/job-run.ts',
    find: 'this.dropped ||= this.#host.isStopping',
    replace: 'this.dropped ||= false'
  },
  {
    ...TAKEOVER,
    name: "the leader waits for a gateway's lease instead of its worker's",
    file: 'src/jobs/leader/job-dispatcher.ts',
    find: 'Math.max(lease, send.portable?.[1] ?? 0)',
    replace: 'lease'
  },
  {
    ...TAKEOVER,
    name: 'a gateway that takes over a job numbers its parts from 0',
    file: 'src/jobs/worker/job-run.ts',
    find: 'this.firstPart = nextPart',
    replace: 'this.firstPart = 0'
  },
  {
    ...TAKEOVER,
    name: 'a worker gets a job before the voters have its key',
    file: 'src/gateways/http2/workers/worker-pool.ts',
    find: '(await assignment.hold(stored, RECORD_MS)) !== PENDING',
    replace: 'true'
  },
  {
    ...TAKEOVER,
    name: 'a gateway keeps its channels while it cannot reach the leader',
    file: 'src/gateways/http2/workers/worker-socket.ts',
    find: ' || this.#isStranded()',
    replace: ''
  }
]
