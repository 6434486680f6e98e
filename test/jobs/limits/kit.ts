import type { Node } from '../../../src/index.ts'
import { jobsMesh, REPLICATED } from '../kit.ts'

export const WORKER = { agent: 'worker' }

/** Workers whose handler is `work`, by default a delay of `ms`. The data of each job has its tenant. */
export async function limitsMesh({
  voters = 3,
  workers = 2,
  concurrency = 4,
  ms = 200,
  work = undefined,
  limits = {}
} = {}) {
  const kit = await jobsMesh({ voters, workers, limits })
  const { mesh, front, jobs } = kit
  const starts: { id: string; tenant?: string; at: number }[] = []
  const running = new Map<string | undefined, number>()
  const peaks = new Map<string | undefined, number>()
  const delay = (ms: number): Promise<void> => mesh.sleep(ms)
  /** Counts as running meanwhile, for the tenant and for `'all'`. */
  const busy = async (tenant: string | undefined, ms: number): Promise<void> => {
    const add = (count: number): void => {
      for (const key of [tenant, 'all']) {
        running.set(key, (running.get(key) ?? 0) + count)
        peaks.set(key, Math.max(peaks.get(key) ?? 0, running.get(key)!))
      }
    }
    add(1)
    await delay(ms)
    add(-1)
  }
  const host = async (node: Node) => {
    const agent = await node.agent('worker')
    const receive = ({ id, data }, ctx) => {
      starts.push({ id, tenant: data.tenant, at: mesh.now })
      return work ? work(data, ctx) : busy(data.tenant, ms)
    }
    agent.receive('work', receive, { concurrency })
  }
  for (const node of kit.workers) await host(node)
  const send = (options = {}, data = {}) =>
    front.send('worker', { tenant: options.tenant, ...data }, { ...REPLICATED, ...options })
  return {
    ...kit,
    starts,
    peaks,
    delay,
    busy,
    host,
    send,
    sendMany: (count: number, options = {}, data = {}) =>
      Promise.all(Array.from({ length: count }, () => send(options, data))),
    get: async (id: string) => (await jobs.get('worker', id, { steps: true }))!,
    result: (id: string) => jobs.result('worker', id)
  }
}

/** The largest sum of amounts within any `per` ms. */
export function peakWithin(per: number, entries: readonly { at: number; amount?: number }[]): number {
  const from = (start: number): number =>
    entries.reduce((sum, { at, amount = 1 }) => (at >= start && at < start + per ? sum + amount : sum), 0)
  return Math.max(...entries.map(({ at }) => from(at)))
}
