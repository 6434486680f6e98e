import { numbers } from '../../kit/numbers.ts'
import { collect, jobsMesh, REPLICATED } from '../kit.ts'

/** `jobsMesh` with one voter and two workers by default. A handler also gets the number of its worker. */
export async function parkingMesh({ voters = 1, workers = 2, seed = 1 } = {}) {
  const kit = await jobsMesh({ voters, workers, seed })
  const { mesh, jobs, front, until } = kit
  const record = async (id = 'job') => (await jobs.get('worker', id))!
  const send = (id = 'job', options = {}, data: unknown = null) =>
    front.send('worker', data, { ...REPLICATED, id, ...options })
  const host = (worker: number, handler, options = {}) =>
    mesh.nodes[voters + 1 + worker]!.agent('worker', {
      receive: { work: [(message, ctx) => handler(message, ctx, worker), options] }
    })
  return {
    ...kit,
    ...{ record, send, host },
    hostAll: (handler, options = {}) => Promise.all(numbers(workers).map((i) => host(i, handler, options))),
    sendMany: (count: number, options = {}, data?: unknown) =>
      Promise.all(numbers(count).map((i) => send(`job-${i}`, options, data))),
    parked: (id = 'job') => until(async () => (await record(id)).state === 'scheduled', 120_000, 100),
    result: (id = 'job', timeout = 60_000) => jobs.result('worker', id, { timeout }),
    waitingFor: async (name: string) => (await collect(jobs.list({ waitingFor: name }))).map(({ id }) => id),
    async replaceLeader() {
      await mesh.restart(await kit.leader())
      await jobs.counts()
    }
  }
}

/** A limiter with one permit, like `p-limit(1)`. */
export function mutex() {
  let last: Promise<unknown> = Promise.resolve()
  return (work: () => unknown) => {
    const result = last.then(work)
    last = result.catch(() => {})
    return result
  }
}
