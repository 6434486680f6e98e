import assert from 'node:assert/strict'
import type { Node, SendOptions } from '../../src/index.ts'
import { createMesh, type MeshOptions } from '../../src/testing/index.ts'
import { recordingLogger } from '../kit/logger.ts'

const GUARANTEES: SendOptions[] = [
  { delivery: 'at-most-once' },
  { delivery: 'at-least-once' },
  { delivery: 'exactly-once' },
  { durable: false },
  { durable: true },
  { durable: true, delivery: 'exactly-once', id: 'own' },
  { durable: true, sign: true, encrypt: true }
]

async function setUp(options: Partial<MeshOptions> = {}) {
  const { logger, entries } = recordingLogger()
  const mesh = await createMesh({ nodes: [{ logger }, {}], disks: true, ...options })
  const received: unknown[] = []
  const ids: string[] = []
  const addWorker = (node: number) =>
    mesh.nodes[node]!.agent('worker', {
      receive: ({ data, id }) => {
        received.push(data)
        ids.push(id)
      }
    })
  const worker = await addWorker(1)
  const planner = await mesh.nodes[0]!.agent('planner')
  return { mesh, planner, worker, addWorker, received, ids, entries, [Symbol.asyncDispose]: () => mesh.stop() }
}

async function letterCodes(node: Node): Promise<string[]> {
  const codes: string[] = []
  for await (const { code } of node.deadLetters.list()) codes.push(code)
  return codes
}

describe('scheduled sends', () => {
  for (const guarantee of GUARANTEES) {
    it(`arrive when due, with their original id and data: ${JSON.stringify(guarantee)}`, async () => {
      await using t = await setUp()
      const data = { job: 1 }
      const receipt = await t.planner.send('worker', data, { ...guarantee, delay: 8_000, ttl: 2_000, timeout: 500 })
      data.job = 2
      assert.equal(
        receipt.status,
        guarantee.delivery === 'at-most-once' || guarantee.durable === false ? 'scheduled' : 'stored'
      )
      await t.mesh.advance(7_900)
      assert.deepEqual(t.received, [])
      await t.mesh.advance(600)
      assert.deepEqual([t.received, t.ids], [[{ job: 1 }], [receipt.id]])
      assert.equal((await receipt.settled).status, guarantee.delivery === 'at-most-once' ? 'sent' : 'delivered')
      assert.equal(await t.planner.cancel(receipt.id), false)
    })

    it(`can be cancelled, but only by their sender: ${JSON.stringify(guarantee)}`, async () => {
      await using t = await setUp()
      const { id, settled } = await t.planner.send('worker', 1, { ...guarantee, delay: 1_000 })
      assert.equal(await (await t.mesh.nodes[0]!.agent('other')).cancel(id), false)
      assert.deepEqual(await Promise.all([t.planner.cancel(id), t.planner.cancel(id)]), [true, false])
      await assert.rejects(settled, { code: 'ERR_ABORTED' })
      if (guarantee.durable) await t.mesh.restart(0)
      await t.mesh.advance(5_000)
      assert.deepEqual([t.received, await letterCodes(t.mesh.nodes[0]!)], [[], []])
    })

    it(`reach all instances that exist when due: ${JSON.stringify(guarantee)}`, async () => {
      await using t = await setUp()
      await t.planner.send('worker', undefined, { ...guarantee, delay: 2_000, to: 'all' })
      await t.worker.close()
      if (guarantee.durable) await t.mesh.restart(0)
      for (const node of [0, 1, 1]) await t.addWorker(node)
      await t.mesh.advance(7_000)
      await t.mesh.restart(0)
      await t.addWorker(0)
      await t.mesh.advance(7_000)
      assert.deepEqual(t.received, [undefined, undefined, undefined])
    })
  }

  for (const options of [{ durable: false }, { durable: true }, { durable: true, to: 'all' }] as SendOptions[]) {
    it(`can be cancelled while they run: ${JSON.stringify(options)}`, async () => {
      await using t = await setUp()
      const signals: AbortSignal[] = []
      for (let i = 0; i < 2; i++) {
        await t.mesh.nodes[1]!.agent('slow', {
          receive: (_, { signal }) => {
            signals.push(signal)
            return t.mesh.sleep(3_000)
          }
        })
      }
      const { id, settled } = [await t.planner.send('slow', 1, { ...options, delay: 100 })].flat()[0]!
      await t.mesh.advance(500)
      assert.equal(await t.planner.cancel(id), true)
      await assert.rejects(settled, { code: 'ERR_ABORTED' })
      await t.mesh.advance(100)
      const expected = options.to === 'all' ? [true, true] : [true]
      assert.deepEqual(
        signals.map(({ aborted }) => aborted),
        expected
      )
      const node = await t.mesh.restart(0)
      await t.mesh.advance(8_000)
      assert.deepEqual([signals.length, await letterCodes(node)], [expected.length, []])
    })
  }

  it('keep the order of due times, then of calls, across a restart', async () => {
    await using t = await setUp()
    const numbers = Array.from({ length: 40 }, (_, i) => i)
    const options = { durable: true, key: 'k' }
    await t.planner.send('worker', 'last', { ...options, delay: 4_000 })
    await Promise.all(numbers.map((i) => t.planner.send('worker', i, { ...options, delay: 2_000 })))
    await (await t.planner.send('worker', 'first', { ...options, at: new Date(0) })).settled
    t.mesh.crash(0)
    await t.mesh.advance(6_000)
    await t.mesh.restart(0)
    await t.mesh.advance(10_000)
    assert.deepEqual(t.received, ['first', ...numbers, 'last'])
  })

  it('take their place in a total order when due', async () => {
    await using t = await setUp({ controlPlane: { voters: [0] } })
    for (const to of ['one', 'all'] as const) {
      await t.planner.send('worker', 'later', { ordering: 'total', to, delay: 5_000 })
      await t.planner.send('worker', 'now', { ordering: 'total', to })
      await t.mesh.advance(6_000)
      assert.deepEqual(t.received.splice(0), ['now', 'later'])
    }
  })

  it('recognise a repeated id, before and after delivery', async () => {
    await using t = await setUp()
    const options = { id: 'report', durable: true, delay: 3_000 }
    await t.planner.send('worker', 1, options)
    const planner = await (await t.mesh.restart(0)).agent('planner')
    await assert.rejects(planner.send('worker', 2, options), { code: 'ERR_ID_REUSED' })
    assert.equal((await (await planner.send('worker', 1, options)).settled).status, 'delivered')
    assert.equal((await (await planner.send('worker', 1, options)).settled).status, 'duplicate')
    await assert.rejects((await planner.send('worker', 2, options)).settled, { code: 'ERR_ID_REUSED' })
    assert.deepEqual([t.received, await letterCodes(t.mesh.nodes[0]!)], [[1], ['ERR_ID_REUSED']])
  })

  it('do not hold up a drain, survive it by default, and fail the stop that loses them', async () => {
    await using t = await setUp()
    const lost = await t.planner.send('worker', 'lost', { delay: 9_000, durable: false })
    await t.planner.send('worker', 'kept', { delay: 9_000 })
    await t.planner.send('worker', 'expired', { delay: 9_000, durable: true, ttl: 500 })
    await t.planner.send('worker', 'due', { delay: 0, durable: false })
    const before = t.mesh.now
    await t.planner.close()
    await assert.rejects(t.mesh.nodes[0]!.stop({ timeout: 30_000 }), {
      code: 'ERR_ABANDONED',
      details: { delayedMessages: 1 }
    })
    assert(t.mesh.now - before < 2_000)
    await assert.rejects(lost.settled, { code: 'ERR_STOPPED' })
    assert.deepEqual(
      t.entries('scheduled-dropped').map(({ fields }) => fields.count),
      [1]
    )
    await t.mesh.advance(12_000)
    const node = await t.mesh.restart(0)
    await t.mesh.advance(5_000)
    assert.deepEqual([t.received, await letterCodes(node)], [['due', 'kept'], ['ERR_TTL']])
  })

  it('become dead letters if the target is missing or the rules deny them', async () => {
    await using t = await setUp({
      nodes: [{}, { authority: [{ effect: 'allow', action: 'send', from: 'other', to: 'worker' }] }]
    })
    for (const [target, code] of [
      ['nobody', 'ERR_NO_RESPONDERS'],
      ['worker', 'ERR_FORBIDDEN']
    ] as const) {
      await assert.rejects((await t.planner.send(target, 1, { delay: 100, durable: false })).settled, { code })
    }
    assert.deepEqual([t.received, await letterCodes(t.mesh.nodes[0]!)], [[], ['ERR_NO_RESPONDERS', 'ERR_FORBIDDEN']])
  })

  it('stay scheduled while the disk refuses writes', async () => {
    await using t = await setUp()
    const options = { delay: 1_000, durable: true, key: 'k' }
    const { id } = await t.planner.send('worker', 1, options)
    await t.planner.send('worker', 2, options)
    t.mesh.disk(0).writeFailure = 1
    await assert.rejects(t.planner.send('worker', 3, options), { code: 'ERR_STORAGE' })
    await assert.rejects(t.planner.cancel(id), { code: 'ERR_STORAGE' })
    await t.mesh.advance(4_000)
    assert.notEqual(t.entries('scheduled-stalled').length, 0)
    t.mesh.disk(0).writeFailure = 0
    await t.mesh.advance(4_000)
    assert.deepEqual(t.received, [1, 2])
  })

  it('arrive once, unless cancelled, when the sender crashes around the due time [slow]', async () => {
    for (let seed = 1; seed <= Number(process.env.SEEDS ?? 12); seed++) {
      await using t = await setUp({ seed, latency: [1, 10], disks: { syncLatency: [1, 15] } })
      const send = (i: number) =>
        t.planner.send('worker', i, { durable: true, delay: 200 + 10 * i, to: i % 4 === 3 ? 'all' : 'one' })
      const receipts = await Promise.all(Array.from({ length: 10 }, (_, i) => send(i)))
      assert.equal(await t.planner.cancel(receipts[5]!.id), true)
      await t.mesh.advance(170 + ((seed * 37) % 150))
      await t.mesh.restart(0)
      await t.mesh.advance(seed % 30)
      await t.mesh.restart(0)
      await t.mesh.advance(15_000)
      assert.deepEqual(t.received.sort(), [0, 1, 2, 3, 4, 6, 7, 8, 9], `seed ${seed}`)
    }
  })

  it('reject bad options and enforce the limit', async () => {
    await using t = await setUp({ disks: false, nodes: [{ limits: { outboxMessages: 1 } }, {}] })
    const bad = {
      delay: [-1, Number.NaN, 2 ** 41, '5', null],
      at: [5, '2030-01-01', new Date(Number.NaN), new Date(8e15), null]
    }
    for (const [key, values] of Object.entries(bad)) {
      for (const value of values) {
        await assert.rejects(t.planner.send('worker', 1, { [key]: value }), { code: 'ERR_CONFIG', details: { key } })
      }
    }
    await assert.rejects(t.planner.send('worker', 1, { delay: 1, at: new Date() }), { code: 'ERR_CONFIG' })
    await assert.rejects(t.planner.cancel(''), { code: 'ERR_CONFIG', details: { key: 'id' } })
    await assert.rejects(t.planner.send('worker', 1, { delay: 1, durable: true }), { code: 'ERR_NO_DATA_DIR' })
    await t.planner.send('worker', 1, { delay: 1_000 })
    await assert.rejects(t.planner.send('worker', 1, { delay: 1_000 }), { code: 'ERR_QUEUE_FULL' })
  })
})
