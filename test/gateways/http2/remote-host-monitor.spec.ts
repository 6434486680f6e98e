import assert from 'node:assert/strict'
import { MeshError } from '../../../protocols/errors.ts'
import { RemoteHostMonitor, type RemoteHostMonitorComponents } from '../../../src/gateways/http2/remote-host-monitor.ts'
import { CountingClock } from '../../base/counting-clock.ts'

describe('agents behind an HTTP/2 peer', () => {
  it('stay announced while the peer is busy, and are withdrawn when it is down', async () => {
    const clockwork = new CountingClock()
    const known = new Set<string>()
    let trouble: MeshError | undefined
    const list = Buffer.from(JSON.stringify({ agents: ['worker'] }))
    const peer = {
      ping: async () => {
        if (trouble !== undefined) throw trouble
      },
      ask: async () => ({ status: 200, headers: { etag: '"1"' }, body: async () => list }),
      close: () => {}
    }
    const hosts = {
      up: () => {},
      down: () => {},
      measured: () => {},
      announce: (_: string, agent: string) => known.add(agent),
      withdraw: (_: string, agent: string) => known.delete(agent)
    }
    const parts = {
      peer,
      origin: 'https://there',
      clock: clockwork.clock,
      rng: { random: () => 0.5 },
      hosts
    }
    const outside = new RemoteHostMonitor(parts as unknown as RemoteHostMonitorComponents)
    const pass = async (ms: number): Promise<void> => {
      for (let i = 0; i < ms; i += 50) {
        for (let j = 0; j < 50; j++) clockwork.tick()
        await new Promise(setImmediate)
      }
    }
    outside.start()
    await pass(1_000)
    assert.deepEqual([...known], ['worker'])
    trouble = new MeshError('ERR_BACKPRESSURE', 'every connection is at its request limit')
    await pass(5_000)
    assert.deepEqual([...known], ['worker'])
    trouble = new MeshError('ERR_PEER_UNREACHABLE', 'nobody there')
    await pass(20_000)
    assert.deepEqual([...known], [])
    outside.stop()
  })
})
