import assert from 'node:assert/strict'
import { WaitQueue } from '../../src/routing/core/wait-queue.ts'
import { createMesh } from '../../src/testing/index.ts'

const range = (count: number): number[] => Array.from({ length: count }, (_, n) => n)
const FULL = { code: 'ERR_QUEUE_FULL' }

describe("a heavy user of a node's budgets", () => {
  it('is refused new ids, forgets none and leaves room for a light sender', async () => {
    await using mesh = await createMesh({ nodes: [{ limits: { sentIds: 1_024 } }], seed: 1 })
    const node = mesh.nodes[0]!
    await node.agent('worker', { receive: () => {} })
    const [heavy, light] = [await node.agent('heavy'), await node.agent('light')]
    const send = async (from: typeof heavy, n: number): Promise<string> =>
      (await from.send('worker', n, { id: `id-${n}`, delivery: 'at-least-once' })).status
    for (const n of range(20)) await send(light, n)
    const burst = await Promise.all(range(3_200).map((n) => send(heavy, n).catch(({ code }) => code)))
    assert.deepEqual(burst, [...Array(2_028).fill('delivered'), ...Array(1_172).fill('ERR_LIMIT')])
    for (const n of range(40)) assert.equal(await send(light, n), n < 20 ? 'duplicate' : 'delivered')
    for (const n of [0, 2_027]) assert.equal(await send(heavy, n), 'duplicate')
  })

  it('evicts only its own dead letters', async () => {
    await using mesh = await createMesh({ nodes: [{ limits: { deadLetters: 10 } }], seed: 2 })
    const node = mesh.nodes[0]!
    for (const name of ['broken', 'flaky']) await node.agent(name, { receive: () => assert.fail() })
    const [heavy, light] = [await node.agent('heavy'), await node.agent('light')]
    const fail = (from: typeof heavy, to: string, id: string): Promise<void> =>
      assert.rejects(from.send(to, 0, { id, delivery: 'at-least-once', maxRetries: 0 }))
    await fail(light, 'broken', 'other sender')
    await fail(heavy, 'flaky', 'other target')
    for (const n of range(30)) await fail(heavy, 'broken', `${n}`)
    const ids = (await Array.fromAsync(node.deadLetters.list())).map(({ id }) => id)
    assert.deepEqual(ids, ['other sender', 'other target', ...range(8).map((n) => `${22 + n}`)])
  })

  for (const [budget, options] of Object.entries({ outbox: { key: 'k' }, schedule: { delay: 60_000 } })) {
    it(`leaves room in the ${budget}`, async () => {
      await using mesh = await createMesh({ nodes: [{ limits: { outboxMessages: 40 } }], seed: 3 })
      const node = mesh.nodes[0]!
      await node.agent('stuck', { receive: () => new Promise(() => {}) })
      await node.agent('healthy', { receive: () => {} })
      const app = await node.agent('app')
      const send = async (to: string): Promise<unknown> => app.send(to, 0, { delivery: 'at-least-once', ...options })
      for (const _ of range(40)) send('stuck').catch(() => {})
      await assert.rejects(send('stuck'), FULL)
      await Promise.all(range(5).map(() => send('healthy')))
    })
  }

  it('keeps its order when all waiters are woken and queue again', () => {
    const queue = new WaitQueue()
    const woken: string[] = []
    let ticket = 0
    const wait = (name: string): unknown => queue.wait(++ticket, () => woken.push(name) && wait(name), false, name[0]!)
    for (const name of ['h1', 'h2', 'h3', 'l1']) wait(name)
    for (const _ of range(2)) queue.wakeAll(0)
    assert.equal(woken.filter((name) => name !== 'l1').join(), 'h1,h2,h3,h1,h2,h3')
  })

  it("does not keep a light caller's requests behind its own", () => {
    const queue = new WaitQueue()
    const woken: string[] = []
    const wait = (sender: string, n: number) => queue.wait(n, () => woken.push(`${sender} ${n}`), true, sender)
    const heavy = range(1_000).map((n) => wait('heavy', n))
    for (const n of range(2)) wait('light', n)
    wait('gone', 0).leave()
    heavy[1]!.leave()
    for (const _ of range(6)) queue.wake(0)
    assert.deepEqual(woken, ['heavy 0', 'light 0', 'heavy 2', 'light 1', 'heavy 3', 'heavy 4'])
    for (const waiter of heavy) waiter.leave()
    assert.deepEqual([queue.length, queue.firstOf('heavy')], [0, Number.POSITIVE_INFINITY])
  })

  it("lets another key wait for a rate limit's tokens", async () => {
    await using mesh = await createMesh({ nodes: 1, seed: 4 })
    const { rateLimits } = mesh.nodes[0]!
    rateLimits.create('model', { capacity: 1, refillRate: 1 })
    const acquire = (key: string) => rateLimits.acquire('model', 1, { key, wait: true })
    for (const _ of range(10_001)) acquire('heavy').catch(() => {})
    await assert.rejects(acquire('heavy'), FULL)
    for (const { granted } of await Promise.all([acquire('light'), acquire('light')])) assert.ok(granted)
  })
})
