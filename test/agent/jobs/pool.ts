import type { Agent, HandlerOptions, SendOptions } from '../../../src/index.ts'
import type { Mesh } from '../../../src/testing/index.ts'

/** The ways in which a job reaches a handler. */
export const SENDS: Record<string, SendOptions> = {
  plain: { type: 'job' },
  causal: {},
  durable: { type: 'job', durable: true },
  'exactly-once': { type: 'job', delivery: 'exactly-once', durable: true }
}
export const PATHS = [...Object.keys(SENDS), 'request', 'stream']

export interface Job {
  n: number
  ms: number
}

export async function submit(from: Agent, path: string, job: Job, options: SendOptions = {}): Promise<unknown> {
  const asked = { type: 'job', timeout: 600_000, ...options }
  if (path === 'request') return from.request('worker', job, asked)
  if (path !== 'stream') return (await from.send('worker', job, { ...SENDS[path], ...options })).settled
  for await (const _ of from.stream('worker', job, asked));
  return undefined
}

/** Registers a worker whose handlers sleep for `job.ms` and ignore their signal. */
export async function addWorker(mesh: Mesh, node: number, options: HandlerOptions = { concurrency: 1 }) {
  const seen = { started: [] as number[], attempts: [] as number[], signals: [] as AbortSignal[], running: 0, peak: 0 }
  const run = async ({ data }: { data: Job }, ctx: { attempt: number; signal: AbortSignal }) => {
    seen.started.push(data.n)
    seen.attempts.push(ctx.attempt)
    seen.signals.push(ctx.signal)
    seen.peak = Math.max(seen.peak, ++seen.running)
    await mesh.sleep(data.ms)
    seen.running--
  }
  const agent = await mesh.nodes[node]!.agent('worker', { receive: [run, options], handle: { job: [run, options] } })
  return Object.assign(seen, { agent })
}

export const ascending = (values: number[]): number[] => values.toSorted((a, b) => a - b)
