import assert from 'node:assert/strict'
import type { Agent, Context, Receiver } from '../../src/index.ts'
import { collect, jobsMesh, REPLICATED } from '../jobs/kit.ts'

type Work = (data: number, ctx: Context, run: number, host: number) => Promise<void>

async function fixture(coordinated: boolean) {
  // Local state has one host, and its commits do not reach the voters.
  const kit = await jobsMesh(coordinated ? { workers: 2 } : { voters: 1 })
  const runs = new Map<number, number>()
  const hosts: Agent[] = []
  const start = async (work: Work): Promise<void> => {
    for (const node of kit.workers) {
      const host = kit.mesh.nodes.indexOf(node)
      const handler: Receiver = ({ data }, ctx) => {
        runs.set(data, (runs.get(data) ?? 0) + 1)
        return work(data, ctx, runs.get(data)!, host)
      }
      const options = { concurrency: 32, delivery: 'exactly-once' } as const
      hosts.push(await node.agent('ledger', { coordinated, receive: { add: [handler, options] } }))
    }
    await hosts[0]!.state.get('total')
  }
  const send = (data: number, delivery: 'exactly-once' | 'at-least-once' = 'exactly-once') =>
    kit.front.send('ledger', data, { type: 'add', delivery })
  /** Adds 1 to each key, and takes `ms` between the reads and the commit. */
  const add = async (ctx: Context, keys: string[], ms: number): Promise<void> => {
    const values: number[] = []
    for (const key of keys) values.push((await ctx.state.get(key)) ?? 0)
    await kit.mesh.sleep(ms)
    await ctx.commit(keys.map((key, i) => ({ type: 'put', key, value: values[i]! + 1 })))
  }
  return { ...kit, runs, hosts, start, send, add }
}

const twelve = Array.from({ length: 12 }, (_, i) => i)

for (const coordinated of [true, false]) {
  describe(`a conflict in ${coordinated ? 'replicated' : 'local'} state`, () => {
    it('costs a slow handler one more run while fast ones keep arriving', async () => {
      await using kit = await fixture(coordinated)
      await kit.start((data, ctx) => kit.add(ctx, ['total'], data === 0 ? 2_000 : 20))
      const sent = []
      for (const i of twelve) {
        sent.push(kit.send(i, i % 3 === 1 ? 'at-least-once' : 'exactly-once'))
        await kit.mesh.advance(400)
      }
      await Promise.all(sent)
      assert.deepEqual([kit.runs.get(0), Math.max(...kit.runs.values())], [2, 2])
      assert.deepEqual(await collect(kit.hosts[0]!.state.entries()), [['total', 12]])
    })

    it('does not deadlock on keys that are read in opposite orders', async () => {
      await using kit = await fixture(coordinated)
      await kit.start((data, ctx) => kit.add(ctx, data % 2 ? ['a', 'b'] : ['b', 'a'], 100))
      const from = kit.mesh.now
      await Promise.all(twelve.map((i) => kit.send(i)))
      assert.ok(kit.mesh.now - from < 5_000)
      assert.equal(Math.max(...kit.runs.values()), 2)
      assert.equal(await kit.hosts[0]!.state.get('b'), 12)
    })

    it('costs a replicated job at most one more run', async () => {
      await using kit = await fixture(coordinated)
      await kit.start((_, ctx) => kit.add(ctx, ['total'], 300))
      const receipts = twelve.map((i) =>
        kit.front.send('ledger', i, { ...REPLICATED, type: 'add', delivery: i % 2 ? 'exactly-once' : 'at-least-once' })
      )
      for (const { settled } of await Promise.all(receipts)) await settled
      assert.equal(Math.max(...kit.runs.values()), 2)
      assert.equal(await kit.hosts[0]!.state.get('total'), 12)
    })

    it('locks the whole state for a handler that lists it, and does not rerun the commits that wait', async () => {
      await using kit = await fixture(coordinated)
      await kit.start(async (data, ctx) => {
        if (data > 0) return ctx.commit([{ type: 'put', key: `item/${data}`, value: 1 }])
        const keys = (await collect(ctx.state.entries())).map(([key]) => key)
        assert.ok(keys.every((key) => key.startsWith('item/')))
        await kit.add(ctx, ['count'], 1_000)
      })
      const sent = []
      for (const i of twelve) {
        sent.push(kit.send(i))
        await kit.mesh.advance(300)
      }
      await Promise.all(sent)
      assert.deepEqual([...kit.runs.values()], [2, ...Array(11).fill(1)])
    })

    it('releases the locks of a rerun that awaits a message for the same key', async () => {
      await using kit = await fixture(coordinated)
      await kit.start(async (data, ctx, run) => {
        await ctx.state.get('total')
        if (data === 0 && run <= 2) await kit.send(run)
        await kit.add(ctx, ['total'], 10)
      })
      const from = kit.mesh.now
      await kit.send(0)
      assert.ok(kit.mesh.now - from < 15_000)
      assert.equal(await kit.hosts[0]!.state.get('total'), 3)
    })

    it('releases the locks of a rerun that does not commit', async () => {
      await using kit = await fixture(coordinated)
      await kit.start(async (data, ctx, run) => {
        if (run === 1) await kit.add(ctx, ['total'], data === 0 ? 500 : 10)
      })
      await Promise.all([kit.send(0), kit.send(1)])
      const from = kit.mesh.now
      await kit.send(2)
      assert.ok(kit.mesh.now - from < 500)
      assert.deepEqual([kit.runs.get(0), kit.runs.get(2)], [2, 1])
    })
  })
}

describe('a key lock of a dead host', () => {
  it('expires within seconds', async () => {
    await using kit = await fixture(true)
    let holder: number | undefined
    await kit.start(async (data, ctx, run, host) => {
      if (data === 0 && run === 2) {
        holder = host
        await new Promise(() => {})
      }
      await kit.add(ctx, ['total'], data === 0 ? 500 : 10)
    })
    const first = kit.send(0)
    await kit.send(1)
    await kit.until(() => holder)
    const survivor = holder === 4 ? 5 : 4
    await kit.mesh.crash(holder!)
    const from = kit.mesh.now
    await kit.front.send({ name: 'ledger', peer: String(kit.mesh.nodes[survivor]!.peerId) }, 2, {
      type: 'add',
      delivery: 'exactly-once'
    })
    assert.ok(kit.mesh.now - from < 4_000)
    await first
    assert.equal(await kit.hosts[survivor - 4]!.state.get('total'), 3)
  })
})
