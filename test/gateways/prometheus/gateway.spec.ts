import assert from 'node:assert/strict'
import type { GatewayComponents } from '../../../src/gateways/gateway.ts'
import { MetricsGateway } from '../../../src/gateways/prometheus/gateway.ts'

describe('MetricsGateway', () => {
  it('caches a response for nine times its render time', async () => {
    let now = 0
    let read = 0
    const inside = {
      clock: { monotonic: () => now },
      metrics: () => {
        read++
        now += 10
        return []
      }
    } as unknown as GatewayComponents
    const gateway = new MetricsGateway({ host: '127.0.0.1', port: 0 })
    await gateway.start(inside)
    const readAt = async (ms: number): Promise<number> => {
      now = ms
      assert.equal((await fetch(gateway.endpoint!)).status, 200)
      return read
    }
    assert.deepEqual([await readAt(0), await readAt(10), await readAt(99), await readAt(100)], [1, 1, 1, 2])
    await gateway.stop()
  })
})
