import assert from 'node:assert/strict'
import { range, SHARED, sorted, topicsMesh } from './kit.ts'

const [NARROW, WIDE] = ['orders.*.paid', 'orders.>']
const [PAID, CREATED] = ['orders.eu.paid', 'orders.eu.created']
const PLAIN = { queue: 'workers', delivery: 'at-least-once' } as const
/** Longer than a pattern stays vacant, and than a position without `durable` is kept. */
const BEYOND_RETENTION_MS = 620_000

const runs = (...members: { got: unknown[] }[]): number[] => sorted(members.flatMap(({ got }) => got as number[]))

async function start(voters = 1) {
  const kit = await topicsMesh({ voters, others: 2 })
  const member = (i: 0 | 1, pattern: string, options: object = SHARED, ms = 0) =>
    kit.subscribe(voters + 1 + i, options, ms > 0 ? () => kit.mesh.sleep(ms) : undefined, pattern)
  const lags = async () =>
    Object.fromEntries(
      (await Array.fromAsync(kit.mesh.nodes[voters]!.positions.list())).map((one) => [one.pattern, one.lag])
    )
  return { ...kit, member, lags }
}

describe('a queue group whose members have different patterns', () => {
  for (const [kind, options] of Object.entries({ durable: SHARED, plain: PLAIN })) {
    it(`runs each replicated publication once, on any matching member, if it is ${kind}`, async () => {
      await using kit = await start()
      const members = [await kit.member(0, NARROW, options, 50), await kit.member(1, WIDE, options, 50)]
      await kit.publish(range(0, 40), PAID)
      await kit.publish(range(40, 50), CREATED)
      await kit.mesh.advance(10_000)
      assert.deepEqual(runs(...members), range(0, 50))
      assert.ok(members.every(({ got }) => got.length >= 10))
      assert.deepEqual(await kit.lags(), { [NARROW]: 0, [WIDE]: 0 })
    })

    it(`gives the backlog of a ${kind} group to a narrower pattern`, async () => {
      await using kit = await start()
      await (await kit.member(0, WIDE, options)).subscription.close()
      for (const n of range(0, 3)) {
        await kit.publish(range(0, 1_100), CREATED)
        await kit.publish([n], PAID)
      }
      const narrow = await kit.member(1, NARROW, options)
      await kit.mesh.advance(2_000)
      assert.deepEqual(runs(narrow), range(0, 3))
    })
  }

  it('repeats nothing when the leader changes', async () => {
    await using kit = await start(3)
    const members = [await kit.member(0, NARROW, SHARED, 700), await kit.member(1, WIDE, SHARED, 700)]
    await kit.publish(range(0, 20), PAID)
    await kit.mesh.advance(2_000)
    kit.mesh.crash(await kit.leader())
    await kit.mesh.advance(20_000)
    assert.deepEqual(runs(...members), range(0, 20))
  })

  it("gives a crashed member's publication to a member with another pattern", async () => {
    await using kit = await start()
    const stuck = await kit.member(0, NARROW, SHARED, 600_000)
    await kit.publish([0], PAID)
    await kit.until(() => stuck.got.length === 1)
    const wide = await kit.member(1, WIDE)
    await kit.mesh.advance(2_000)
    assert.deepEqual(wide.got, [])
    kit.mesh.crash(2)
    await kit.until(() => wide.got.length === 1, 20_000)
  })

  it('widens its pattern without a repeat, and the old position follows', async () => {
    await using kit = await start(3)
    const old = await kit.member(0, NARROW)
    await kit.publish(range(0, 5), PAID)
    await kit.publish([5], CREATED)
    await kit.mesh.advance(1_000)
    await old.subscription.close()
    await kit.publish([6], PAID)
    kit.mesh.crash(await kit.leader())
    const wide = await kit.member(1, WIDE)
    await kit.publish([7], PAID)
    await kit.mesh.advance(2_000)
    assert.deepEqual([runs(old), runs(wide)], [range(0, 5), range(5, 8)])
    assert.deepEqual(await kit.lags(), { [NARROW]: 0, [WIDE]: 0 })
  })

  it('repeats nothing if the old members unsubscribe while the wider pattern catches up', async () => {
    await using kit = await start()
    const old = await kit.member(0, NARROW)
    await kit.publish(range(0, 2_200), CREATED)
    await kit.publish([2_200], PAID)
    await kit.until(() => old.got.length === 1)
    const wide = await kit.member(1, WIDE, SHARED, 1)
    await old.subscription.unsubscribe()
    await kit.mesh.advance(10_000)
    assert.deepEqual(runs(old, wide), range(0, 2_201))
  })

  it('narrows its pattern, and keeps the other topics until a wide member returns [slow]', async () => {
    await using kit = await start()
    const old = await kit.member(0, WIDE, SHARED, 100)
    await kit.publish([0], PAID)
    await kit.publish(range(1, 1_000), CREATED)
    await kit.mesh.advance(1_050)
    const narrow = await kit.member(1, NARROW)
    await old.subscription.close()
    await kit.publish([1_000], PAID)
    await kit.until(() => narrow.got.length === 1, 2_000)
    await kit.mesh.advance(BEYOND_RETENTION_MS)
    await kit.publish([1_001], PAID)
    await kit.mesh.advance(1_000)
    const returned = await kit.member(0, WIDE)
    await kit.mesh.advance(5_000)
    // The first member was closed during its last message.
    assert.deepEqual(runs({ got: [...new Set([...old.got, ...returned.got])] }), range(0, 1_000))
    assert.deepEqual([narrow.got, kit.kinds('queue-dropped')], [[1_000, 1_001], []])
  })

  it('does not hold up one pattern behind the backlog of another', async () => {
    await using kit = await start()
    await kit.member(0, CREATED, SHARED, 600_000)
    const other = await kit.member(1, PAID)
    await kit.publish(range(0, 3_000), CREATED)
    await kit.publish([0], PAID)
    await kit.until(() => other.got.length === 1, 2_000)
  })
})
