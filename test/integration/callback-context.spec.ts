import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { createNode, type Node } from '../../src/index.ts'
import { until } from '../kit/until.ts'

const TENANTS = ['a', 'b', 'c']

describe("user callbacks never see another caller's AsyncLocalStorage store", () => {
  const storage = new AsyncLocalStorage<string>()
  let node: Node
  let seen: [tenant: unknown, store: string | undefined][]

  beforeEach(async () => {
    node = await createNode()
    seen = []
  })
  afterEach(() => node.stop({ drain: false }))

  const observe = (tenant: unknown): boolean => seen.push([tenant, storage.getStore()]) > 0

  async function assertIsolated(call: (tenant: string) => Promise<unknown>): Promise<void> {
    await Promise.all(TENANTS.map((tenant) => storage.run(tenant, call, tenant)))
    await until('every callback', () => seen.length >= TENANTS.length)
    assert.deepEqual(
      seen.filter(([tenant, store]) => store !== undefined && store !== tenant),
      []
    )
  }

  for (const encrypt of [false, true]) {
    it(`subscription filters, ${encrypt ? 'encrypted' : 'plain'}`, async () => {
      const agent = await node.agent('reader')
      const subscription = agent.subscribe('rows', { filter: ({ data }) => !observe(data) })
      await subscription.ready
      void subscription[Symbol.asyncIterator]().next()
      await assertIsolated((tenant) => agent.publish('rows', tenant, { encrypt }))
      assert(
        seen.every(([, store]) => store === undefined),
        "a filter runs in its subscriber's context"
      )
    })
  }

  it('replicated state machines', async () => {
    const machine = { apply: observe, query: observe, snapshot: () => null, restore: () => {} }
    const group = await node.consensus('rows', { voters: [node.peerId], machine })
    await group.propose('first')
    await assertIsolated((tenant) => group.propose(tenant).then(() => group.read(tenant)))
  })

  it('pipeline sources', async () => {
    await node.agent('store', { handle: { read: () => null } })
    const pipeline = await node.pipeline('rows', { stages: [{ name: 'read', agent: 'store' }], highWatermark: 1 })
    await assertIsolated(async (tenant) => {
      for await (const _ of pipeline.process([tenant, tenant].values().map(observe))) observe(tenant)
    })
  })

  it('pipeline stages', async () => {
    await node.agent('store', { handle: { read: ({ data }) => observe(data) } })
    const pipeline = await node.pipeline('rows', { stages: [{ name: 'read', agent: 'store' }] })
    await assertIsolated((tenant) => pipeline.send(tenant))
  })

  for (const where of ['local', 'remote']) {
    it(`streamed request bodies for a ${where} agent`, async () => {
      await using other = await createNode({ bootstrap: node.multiaddrs.map(String) })
      await other.ready()
      const upload = async ({ data }: { data: AsyncIterable<string> }): Promise<void> => {
        for await (const tenant of data) observe(tenant)
      }
      await (where === 'local' ? node : other).agent('store', { handle: { upload: [upload, { concurrency: 1 }] } })
      const caller = await node.agent('caller')
      async function* body(tenant: string): AsyncGenerator<string> {
        for (let part = 0; part < 3; part++) if (observe(tenant)) yield tenant
      }
      await assertIsolated((tenant) => caller.request('store', body(tenant), { type: 'upload', timeout: 60_000 }))
    })
  }
})
