/** Peer: a Restate service on `voters` nodes, without TLS. One process calls the service and runs its handler. */
import { once } from 'node:events'
import { Agent, type IncomingMessage, request } from 'node:http'
import { createServer } from 'node:http2'
import { text } from 'node:stream/consumers'
import type { Context } from '@restatedev/restate-sdk'
import { median } from '../harness/compare.ts'
import { poll } from '../harness/poll.ts'
import type { Solo } from '../harness/types.ts'
import { repeat } from '../workloads/load.ts'
import { StepLoad, type StepRunner } from '../workloads/steps.ts'
import { PARTITIONS, startRestate } from './restate-cluster.ts'

// The SDK reads this variable as it loads. By default, it logs every invocation.
process.env['RESTATE_LOGGING'] = 'ERROR'
const { createEndpointHandler, service } = await import('@restatedev/restate-sdk')

const WORKER_PORT = 9_080
const PROBES = 20
const HEADERS = { 'content-type': 'application/json', accept: 'application/json' }
const agent = new Agent({ keepAlive: true })

export const solo: Solo = async (job, schedule) => {
  using cluster = await startRestate(job.voters ?? 3)
  const load = new StepLoad(job)
  const handler = (ctx: Context, steps: number) => load.handle(steps, (name, fn) => ctx.run(name, fn))
  const services = [service({ name: 'bench', handlers: { job: handler } })]
  // An isolated process is not used again, so the worker ends with it.
  await once(createServer(createEndpointHandler({ services })).listen(WORKER_PORT, '127.0.0.1'), 'listening')
  await retry('the deployment', () =>
    post(cluster.adminPort, '/deployments', { uri: `http://127.0.0.1:${WORKER_PORT}` })
  )
  const runners = cluster.ingressPorts.map((port) => (steps: number) => post(port, '/bench/job', steps))
  // Calls go to random partitions. The warm-up must not be spent waiting for their leaders.
  for (const run of runners) await repeat(4 * PARTITIONS, PARTITIONS, () => retry('the partitions', () => run(0)))
  const run = await fastest(runners)
  return await load.measure({ run, pids: async () => cluster.pids }, schedule)
}

/** A call to the leader of a partition saves a hop, so the client uses the node that answers soonest. */
async function fastest(runners: readonly StepRunner['run'][]): Promise<StepRunner['run']> {
  const times = runners.map((): number[] => [])
  for (let probe = 0; probe < PROBES; probe++) {
    for (const [i, run] of runners.entries()) {
      const at = performance.now()
      await run(0)
      times[i]!.push(performance.now() - at)
    }
  }
  const medians = times.map(median)
  return runners[medians.indexOf(Math.min(...medians))]!
}

/** Repeats a call that fails until the cluster has formed. */
async function retry<T>(what: string, call: () => Promise<T>): Promise<T> {
  let failure: unknown
  const check = () => call().catch((error) => void (failure = error))
  return await poll(what, check, { interval: 50 }).catch((error) => Promise.reject(failure ?? error))
}

/** `fetch()` would take more CPU time from the servers. */
async function post(port: number, path: string, body: unknown): Promise<unknown> {
  const options = { host: '127.0.0.1', port, path, method: 'POST', headers: HEADERS, agent }
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    request(options, resolve).on('error', reject).end(JSON.stringify(body))
  })
  const answer = await text(response)
  if (response.statusCode! >= 300) throw new Error(`Restate answered ${path} with ${response.statusCode}: ${answer}`)
  return JSON.parse(answer)
}
