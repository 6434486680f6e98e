import assert from 'node:assert/strict'
import type { Agent, Node, NodeEvent } from '../../../src/index.ts'
import { createMesh } from '../../../src/testing/index.ts'

export const hang = (signal: AbortSignal) =>
  new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))

let locks = 0

/** Makes each wake of a parked job a replay, because a worker does not keep a handler that holds a lock. */
export async function alwaysReplayed(node: Node, handler) {
  const group = await node.consensus('control-plane')
  return (message, ctx) => {
    group.lock(`run-${locks++}`).catch(() => {})
    return handler(message, ctx)
  }
}

/**
 * One voter, which also hosts the children, and one worker at a time: each deployment goes to the next of `workers`.
 * `failures` says how often the paid service fails for each item. The job has the id `job`.
 */
export async function replayMesh(
  failures: Record<string, number> = {},
  kind = 'receive',
  { workers = 1, replays = false } = {}
) {
  const mesh = await createMesh({ nodes: 1 + workers, disks: true, controlPlane: { voters: [0] } })
  const [voter] = mesh.nodes
  const { jobs } = voter!
  const events: NodeEvent[] = []
  for (const node of mesh.nodes) {
    void (async () => {
      for await (const event of node.events()) events.push(event)
    })()
  }
  const calls: string[] = []
  const pay = async (item: string, ms = 0) => {
    const count = calls.push(item) && calls.filter((other) => other === item).length
    if (ms > 0) await mesh.sleep(ms)
    if (count > (failures[item] ?? 0)) return item
    throw Object.assign(new Error(`${item} is down`), { status: 400, requestID: `request-${count}` })
  }
  const front = await voter!.agent('service', {
    receive: { pay: [({ data }) => pay(data.item, data.ms), { concurrency: 64 }] }
  })
  const until = async (condition: () => unknown) => {
    for (const end = mesh.now + 120_000; !(await condition()); await mesh.advance(20))
      assert.ok(mesh.now < end, `never true: ${condition}`)
  }
  let worker: Agent | undefined
  let declared: [handler: unknown, options: object]
  let deployments = 0
  /** Replaces the worker's agent, by default with the same handler. */
  const deploy = async (handler?, options = {}) => {
    const calling = (ctx) => ({
      step: (item, { ms = 0, name = item } = {}) => ctx.step(name, () => pay(item, ms)),
      child: (item, { ms = 0, name = item, ...rest } = {}) =>
        ctx.child(name, 'service', { item, ms }, { type: 'pay', maxRetries: 0, ...rest })
    })
    if (handler !== undefined) declared = [(_, ctx) => handler(ctx, calling(ctx)), options]
    await worker?.close()
    const node = mesh.nodes[1 + (deployments++ % workers)]!
    const work = replays ? await alwaysReplayed(node, declared[0]) : declared[0]
    const perNode = workers > 1 && { coordinated: false }
    worker = await node.agent('worker', { [kind]: { work: [work, declared[1]] }, ...perNode })
  }
  return {
    ...{ mesh, jobs, front, calls, pay, until, deploy },
    async start(handler, options = {}, handlerOptions = {}) {
      await deploy(handler, handlerOptions)
      await front.send('worker', null, { durable: 'replicated', type: 'work', id: 'job', retryDelay: 10, ...options })
    },
    async deployDuring(item: string, handler?) {
      await until(() => calls.includes(item))
      await deploy(handler)
    },
    result: (timeout = 300_000) => jobs.result('worker', 'job', { timeout }),
    record: async () => (await jobs.get('worker', 'job', { steps: true }))!,
    children: () => Array.fromAsync(jobs.list({ agent: 'service' })),
    eventsOf: (wanted: string) => events.filter((event) => event.kind === wanted),
    [Symbol.asyncDispose]: () => mesh.stop()
  }
}
