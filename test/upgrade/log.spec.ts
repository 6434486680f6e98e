import assert from 'node:assert/strict'
import { isSince, readFixture, versionsOf } from '../../scripts/upgrade/fixtures.ts'
import { LIMITS, NOISE, ORDERS } from '../../scripts/upgrade/scenarios/log.ts'
import type { Node } from '../../src/index.ts'
import { numbers } from '../kit/numbers.ts'
import { readCounting } from '../kit/read-counting.ts'
import { until } from '../kit/until.ts'
import { Upgrade } from './kit.ts'

/** Reads the whole log up to the order `last`. Checks that each publication is either read or reported in a gap. */
async function ordersIn(node: Node, last: number): Promise<number[]> {
  const reader = await node.agent(`reader-${last}`)
  const { data, gaps } = readCounting(reader.subscribe('>', { from: { sequence: 1, publisher: String(node.peerId) } }))
  await until('the last order', () => data.includes(last))
  assert.equal(
    gaps.reduce((sum, count) => sum + count, data.length),
    (last + 1) * (NOISE + 1)
  )
  return data.filter(Number.isInteger)
}

for (const version of versionsOf('log')) {
  describe(`a flooded publication log of ${version}`, () => {
    it('keeps the quiet topic, also through another flood and a restart', async () => {
      const fixture = readFixture('log', version)
      await using upgrade = new Upgrade(fixture)
      const folder = await upgrade.unpack(fixture.files)
      const node = await upgrade.start(folder, { limits: LIMITS })
      const stored = await ordersIn(node, ORDERS - 1)
      // Without packs, the release has evicted the oldest orders too.
      const first = isSince(version, '0.4.0') ? 0 : stored[0]
      assert.deepEqual(stored, numbers(ORDERS).slice(first))

      const shop = await node.agent('shop')
      for (const order of numbers(2 * ORDERS).slice(ORDERS)) {
        await Promise.all(numbers(NOISE).map(() => shop.publish('logs', 'noise')))
        await shop.publish('orders', order, { durable: true })
      }
      await node.stop()
      const restarted = await upgrade.start(folder, { limits: LIMITS })
      assert.deepEqual(await ordersIn(restarted, 2 * ORDERS - 1), numbers(2 * ORDERS).slice(first))
    })
  })
}
