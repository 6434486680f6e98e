import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { gaps, NAMED, REPLICATED, range, SHARED, sorted, topicsMesh } from './kit.ts'

/** The log is full after four publications that are awaited one by one. */
const limits = { topicBytes: 10_000 }
const FIT = range(0, 4)
const AUDIT = { agent: 'reader', name: 'audit', pattern: 'orders.>' }
const WORKERS = { queue: 'workers', pattern: 'orders.>' }
const FULL = { code: 'ERR_QUEUE_FULL' }
const never = (): Promise<void> => new Promise(() => {})

async function filled(position: typeof AUDIT | typeof WORKERS, { voters = 1, more = {} } = {}) {
  const kit = await topicsMesh({ voters, limits: { ...limits, ...more } })
  const { positions } = kit.mesh.nodes[voters]!
  await positions.declare(position)
  for (const n of FIT) await kit.publish([n])
  return { ...kit, positions }
}

describe("the voters' log, when a position fills it", () => {
  for (const [position, options, message] of [
    [
      AUDIT,
      NAMED,
      /subscription "audit" of agent "reader".*`phoenix positions delete 'orders\.>' --agent reader --name audit`.*not stored/
    ],
    [WORKERS, SHARED, /queue group "workers".*`phoenix positions delete 'orders\.>' --queue workers`.*not stored/]
  ] as const) {
    it(`fails publish() after a wait, names ${Object.values(position)[0]}, and loses nothing under a new leader`, async () => {
      await using kit = await filled(position, { voters: 3 })
      const start = kit.mesh.now
      await assert.rejects(kit.publish([5]), { ...FULL, message })
      assert.ok(kit.mesh.now - start >= 10_000 && kit.mesh.now - start < 11_000)
      kit.mesh.crash(await kit.leader())
      await assert.rejects(kit.publish([5]), FULL)
      const { got, errors } = await kit.subscribe(4, options)
      await kit.publish([6])
      await kit.until(() => got.includes(6))
      assert.deepEqual([got, errors], [[...FIT, 6], []])
    })
  }

  it("ends the wait at the caller's timeout or signal, and at a stop", async () => {
    await using kit = await filled(AUDIT)
    const publish = (options: object) => kit.shop.publish('orders.eu', 5, { ...REPLICATED, ...options })
    const start = kit.mesh.now
    await assert.rejects(publish({ timeout: 30_000 }), { ...FULL, message: /phoenix positions delete/ })
    assert.ok(kit.mesh.now - start >= 30_000)
    const controller = new AbortController()
    const aborted = assert.rejects(publish({ signal: controller.signal }), { code: 'ERR_ABORTED' })
    const stopped = assert.rejects(publish({ timeout: 600_000 }), { code: 'ERR_STOPPED' })
    await kit.mesh.advance(100)
    controller.abort()
    await Promise.allSettled([kit.mesh.nodes[1]!.stop()])
    await Promise.all([aborted, stopped])
  })

  it('takes the waiting publications in order once the position is deleted', async () => {
    await using kit = await filled(AUDIT)
    const waiting = []
    for (const n of range(5, 15)) {
      waiting.push(kit.publish([n]))
      await kit.mesh.advance(70)
    }
    await kit.positions.delete(AUDIT)
    waiting.push(kit.publish([15], 'orders.us'))
    assert.deepEqual(
      (await Promise.all(waiting)).map(([result]) => result!.sequence),
      range(5, 16)
    )
  })

  it('takes publications again when their retention ends', async () => {
    await using kit = await filled(AUDIT, { more: { topicRetention: 5_000 } })
    const start = kit.mesh.now
    await kit.publish([5])
    assert.ok(kit.mesh.now - start >= 4_000)
  })

  it('holds back no other topic of the same publisher, and stays bounded', async () => {
    await using kit = await filled(AUDIT)
    const refunds = await kit.subscribe(2, { ...NAMED, name: 'refunds' }, undefined, 'refunds')
    const held = assert.rejects(kit.publish([5]), FULL)
    const start = kit.mesh.now
    for (const n of range(0, 50)) await kit.publish([n], 'telemetry')
    assert.ok(kit.mesh.now - start < 1_000)
    for (const n of range(0, 10)) await kit.publish([n], 'refunds')
    await held
    const all = await kit.subscribe(2, { from: 'start' }, undefined, '>')
    await kit.mesh.advance(500)
    assert.deepEqual([refunds.got, all.got.slice(0, FIT.length)], [range(0, 10), FIT])
    assert.ok(all.got.length <= 8, `${all.got.length} publications are retained`)
  })

  it('slows a publisher to the pace of a held position, for longer than the default timeout', async () => {
    await using kit = await topicsMesh({ voters: 1, limits: { topicBytes: 200_000 } })
    const options = { queue: 'plain', delivery: 'at-least-once' } as const
    const { got, errors } = await kit.subscribe(2, options, () => kit.mesh.sleep(2_000))
    const start = kit.mesh.now
    await kit.publish(range(0, 12).map((n) => ({ n, bytes: new Uint8Array(randomBytes(150_000)) })))
    assert.ok(kit.mesh.now - start > 15_000)
    await kit.until(() => got.length === 12)
    assert.deepEqual([sorted(got.map(({ n }) => n)), errors], [range(0, 12), []])
  })

  it('is not held by a group that is at most once, or that has neither members nor durable', async () => {
    await using kit = await topicsMesh({ voters: 1, limits })
    const options = { queue: 'plain', delivery: 'at-least-once' } as const
    await kit.subscribe(2, { queue: 'lossy', delivery: 'at-most-once' }, never)
    await (await kit.subscribe(2, options)).subscription.close()
    for (const n of range(0, 10)) await kit.publish([n])
    const { got, errors } = await kit.subscribe(2, options)
    await kit.until(() => got.includes(9) && errors.length > 0)
    assert.deepEqual(gaps(errors), [['ERR_GAP', 'evicted', 10 - got.length]])
  })
})
