import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Context, createNode, type Node } from '../../src/index.ts'
import { until } from '../kit/until.ts'

describe('the job engine over loopback', () => {
  const nodes: Node[] = []
  afterEach(() => Promise.all(nodes.splice(0).map((node) => node.stop({ drain: false }))))

  async function join(options = {}) {
    const node = await createNode({ logger: false, bootstrap: nodes[0]?.multiaddrs ?? [], ...options })
    if (nodes.push(node) > 1) await node.ready()
    return node
  }

  it('loses no job to a broken worker, an old worker or a stop', async () => {
    const app = await (await join()).agent('app')
    let running = 0
    await (await join()).agent('worker', { receive: { job: () => assert.fail('misconfigured') } })
    await (await join()).agent('worker', { receive: { old: () => {} } })
    const stopping = await join()
    const endless = (_: unknown, { signal }: Context) => {
      running++
      return sleep(600_000, undefined, { signal })
    }
    await stopping.agent('worker', { receive: { job: endless } })
    const jobs = Array.from({ length: 20 }, (_, n) =>
      app.send('worker', n, { type: 'job', maxRetries: 1, retryDelay: 1 })
    )
    await until('a job to run', () => running > 0)
    const handled: number[] = []
    await (await join()).agent('worker', { receive: { job: ({ data }) => void handled.push(data) } })
    await stopping.stop({ timeout: 200 })
    await Promise.all(jobs)
    assert.deepEqual(
      handled.sort((a, b) => a - b),
      [...jobs.keys()]
    )
  })

  it('moves a postponed exactly-once job to the replacement of its worker', async () => {
    const app = await (await join()).agent('app')
    const old = await join()
    let postponed = false
    const postpone = (_: unknown, ctx: Context) => {
      postponed = true
      ctx.postpone(300)
    }
    await old.agent('ledger', { receive: postpone })
    const job = app.send('ledger', 1, { type: 'job', delivery: 'exactly-once', key: 'account' })
    await until('the job to be postponed', () => postponed)
    await old.stop()
    const next = await join()
    await next.agent('ledger', { receive: () => {} })
    assert.equal((await job).peer, String(next.peerId))
  })

  it('gives jobs to idle workers beyond the membership view [slow]', async () => {
    for (let count = 0; count < 6; count++) await join({ limits: { members: 3 } })
    const started = new Set<number>()
    const allStarted = Promise.withResolvers<void>()
    for (const index of [1, 4, 5]) {
      const run = () => {
        if (started.add(index).size === 3) allStarted.resolve()
        return allStarted.promise
      }
      await nodes[index]!.agent('worker', { handle: { run: [run, { concurrency: 1 }] } })
    }
    assert.ok(nodes[0]!.agents('worker').length < 3)
    const app = await nodes[0]!.agent('app')
    await Promise.all([1, 2, 3, 4].map((n) => app.request('worker', n, { type: 'run', timeout: 60_000 })))
    assert.equal(started.size, 3)
  })
})
