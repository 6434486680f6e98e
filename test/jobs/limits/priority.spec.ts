import assert from 'node:assert/strict'
import { limitsMesh } from './kit.ts'

describe('priority', () => {
  const CASES = [
    { workers: 4, tenants: 0, durable: 'replicated' },
    { workers: 4, tenants: 3, durable: 'replicated' },
    { workers: 1, tenants: 3, durable: 'replicated' },
    { workers: 1, tenants: 3, durable: 'replicated', hasKeys: true },
    { workers: 4, tenants: 0, durable: true }
  ]
  for (const { workers, tenants, durable, hasKeys } of CASES) {
    it(`holds across ${workers} workers with ${tenants} tenants${hasKeys ? ' and keys' : ''}: durable ${durable}`, async () => {
      await using kit = await limitsMesh({ voters: 1, workers, concurrency: 16 / workers, ms: 1_000 })
      const [lower, higher] = durable === true ? ['normal', 'high'] : ['low', 'high']
      const flood = (priority, length) =>
        Promise.all(
          Array.from({ length }, (_, i) => {
            const id = `${priority}-${i}`
            const tenant = tenants ? `tenant-${i % tenants}` : undefined
            return kit.send({ id, priority, durable, tenant, key: hasKeys ? id : undefined })
          })
        )
      await flood(lower, 200)
      await kit.mesh.advance(1_500)
      await flood(higher, 100)
      const from = kit.starts.length
      await kit.until(() => kit.starts.length === 300, 22_000)
      const order = kit.starts.slice(from).map(({ id }) => id.startsWith(higher))
      const overtaking = order.slice(0, order.lastIndexOf(true)).filter((isHigh) => !isHigh).length
      assert.ok(overtaking < 10, `${overtaking} lower jobs started while higher ones waited`)
    })
  }
})
