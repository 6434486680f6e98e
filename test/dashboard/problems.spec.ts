import assert from 'node:assert/strict'
import { Mesh } from '../../src/dashboard/web/model/mesh.ts'
import { problemsOf } from '../../src/dashboard/web/model/problems.ts'
import type { MeshObserver, Receiver } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'

const never = () => new Promise<never>(() => {})
const ignore = () => {}

function attention(observer: MeshObserver, view: string): string[] {
  const problems = problemsOf(new Mesh(observer.snapshot())).filter((problem) => problem.view === view)
  return problems.map(({ subject, text }) => `${subject} ${text}`)
}

describe('"Needs attention"', () => {
  it('judges a running job by the times of its own handler, also those from before the observer', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    const node = mesh.nodes[0]!
    await node.agent('hung', { receive: never })
    await node.agent('quick', { handle: { '*': ({ data }) => (data ? never() : mesh.sleep(100)) } })
    await node.agent('slow', { receive: () => mesh.sleep(400_000), handle: { ping: () => mesh.sleep(1) } })
    const caller = await node.agent('caller')
    await caller.request('quick', false)
    await caller.send('slow', 0)
    await caller.request('slow', 0, { type: 'ping' })
    for (const name of ['hung', 'slow']) caller.send(name, 0).catch(ignore)
    caller.request('quick', true, { timeout: 3_600_000 }).catch(ignore)
    await mesh.advance(55_000)
    await using observer = await node.observe()
    assert.deepEqual(attention(observer, 'agents'), [])
    await mesh.advance(10_500)
    assert.deepEqual(attention(observer, 'agents'), [
      'quick may be stuck: 1 job running unusually long, the oldest for 1 min 5 s'
    ])
    await mesh.advance(240_000)
    assert.deepEqual(
      observer.snapshot().agents.map(({ name, oldest, overdue }) => `${name} ${Math.round(oldest / 1_000)} ${overdue}`),
      ['caller 0 0', 'hung 305 1', 'quick 305 1', 'slow 305 0']
    )
  })

  it('does not report a job that stores steps or awaits a child as stuck [slow]', async () => {
    await using mesh = await createMesh({ nodes: [{ controlPlane: { expect: 1 } }], disks: true })
    const node = mesh.nodes[0]!
    const handlers: Record<string, Receiver> = {
      parent: (_, ctx) => ctx.child('later', 'hung', 0, { type: 'run', delay: 3_600_000 }),
      hung: (_, ctx) => ctx.step('first', ignore).then(never),
      async steady(_, ctx) {
        for (;;) await ctx.step('think', () => mesh.sleep(50_000))
      }
    }
    for (const [name, run] of Object.entries(handlers)) {
      const agent = await node.agent(name, { receive: { run }, handle: { ask: run } })
      for (const type of ['run', 'ask']) await agent.send(name, 0, { type, durable: 'replicated' })
    }
    await mesh.advance(310_000)
    await using observer = await node.observe()
    assert.deepEqual(
      observer.snapshot().agents.map(({ name, overdue }) => `${name} ${overdue}`),
      ['hung 2', 'parent 0', 'steady 0']
    )
  })

  it('keeps the subscriber and the agents of a failed node until they run elsewhere', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    const [a, b] = mesh.nodes
    await (await b!.agent('audit')).subscribe('orders.>', { name: 'audit', durable: true }).ready
    const shop = await a!.agent('shop')
    await using observer = await a!.observe()
    for (let i = 0; i < 3; i++) await shop.publish('orders.new', i, { durable: true })
    await mesh.advance(2_000)
    mesh.crash(1, { silent: true })
    await mesh.advance(20_000)
    assert.deepEqual(attention(observer, 'topics'), [
      'orders.> has lost its subscriber audit, last seen 3 publications behind'
    ])
    assert.deepEqual(attention(observer, 'agents'), ['audit has no running instance'])
    await (await a!.agent('audit')).subscribe('orders.>').ready
    await mesh.advance(2_000)
    assert.deepEqual([...attention(observer, 'topics'), ...attention(observer, 'agents')], [])
  })

  it('lists durable messages for an agent that has no instance', async () => {
    await using mesh = await createMesh({ nodes: 1, disks: true })
    const node = mesh.nodes[0]!
    const caller = await node.agent('caller')
    for (const data of [1, 2]) await caller.send('nobody', data, { durable: true })
    await using observer = await node.observe()
    const seen = new Set<string>()
    await mesh.advance(15_000)
    observer.onChange(() => seen.add([...attention(observer, 'agents'), ...attention(observer, 'topology')].join()))
    await mesh.advance(60_000)
    assert.deepEqual([...seen], ['nobody has no running instance, 2 messages waiting'])
    await node.agent('nobody', { receive: ignore })
    await mesh.advance(2_000)
    assert.deepEqual(attention(observer, 'agents'), [])
  })

  it('lists each pipeline that drops items, also after many other errors', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    const node = mesh.nodes[0]!
    await node.agent('embedder', { handle: { '*': () => Promise.reject(new Error('down')) } })
    for (const id of ['a', 'b']) {
      const pipeline = await node.pipeline(id, { stages: [{ name: 'embed', agent: 'embedder', onError: 'skip' }] })
      await pipeline.send(0).catch(ignore)
    }
    await using observer = await node.observe()
    const caller = await node.agent('caller')
    for (let i = 0; i < 110; i++) await Promise.all([caller.request('embedder', i).catch(ignore), mesh.advance(1_100)])
    assert.deepEqual(
      attention(observer, 'pipelines').map((text) => text.replace(/ \(\w+\)$/, '')),
      ['a has dropped 1 item at stage embed', 'b has dropped 1 item at stage embed']
    )
  })

  it('names the node whose log has the message of a thrown error', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    const flaky = await mesh.nodes[0]!.agent('flaky', { handle: { '*': () => Promise.reject(new Error('503')) } })
    await assert.rejects(flaky.request('flaky', 0))
    await using observer = await mesh.nodes[0]!.observe()
    assert.deepEqual(attention(observer, 'agents'), [
      'flaky had errors in the last minute (Error); see the log of node-0'
    ])
  })
})
