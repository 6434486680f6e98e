import assert from 'node:assert/strict'
import { createMesh } from '../../../src/testing/index.ts'

export const MINUTE = 60_000

export const httpError = (status: number, headers = {}) =>
  Object.assign(new Error(`${status} from the model`), { status, headers })

/** One voter, which also submits, and some workers. A call of the model takes 50 ms, and throws `model.error` if set. */
export async function modelMesh({ workers = 1, voters = 1, limits = {}, seed = 1 } = {}) {
  const nodes = Array.from({ length: voters + workers }, () => ({ limits, logger: false }))
  const controlPlane = { voters: Array.from({ length: voters }, (_, i) => i) }
  const mesh = await createMesh({ nodes, seed, disks: true, controlPlane })
  const { jobs } = mesh.nodes[0]!
  const front = await mesh.nodes[0]!.agent('front')
  const model = { error: undefined as unknown, calls: [] as number[], answers: 0 }
  const ask = async () => {
    model.calls.push(mesh.now)
    const { error } = model
    await mesh.sleep(50)
    if (error !== undefined) throw error
    return ++model.answers
  }
  const until = async (condition: () => unknown, limit = 2 * MINUTE) => {
    for (const end = mesh.now + limit; !(await condition()); await mesh.advance(100))
      assert.ok(mesh.now < end, `never true: ${condition}`)
  }
  return {
    ...{ mesh, jobs, front, model, ask, until },
    workers: mesh.nodes.slice(voters),
    async serve(handler = ask, options = {}, kind = 'receive') {
      for (const node of mesh.nodes.slice(voters)) await node.agent('worker', { [kind]: { work: [handler, options] } })
    },
    submit: (options = {}) =>
      front.send('worker', null, { durable: 'replicated', type: 'work', id: 'job', ...options }),
    record: async () => (await jobs.get('worker', 'job', { steps: true }))!,
    result: () => jobs.result('worker', 'job', { timeout: 180 * MINUTE }),
    /** The whole seconds between the calls. */
    gaps: () => model.calls.slice(1).map((at, i) => Math.floor((at - model.calls[i]!) / 1_000)),
    [Symbol.asyncDispose]: () => mesh.stop()
  }
}
