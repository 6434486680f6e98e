import assert from 'node:assert/strict'
import type { SendOptions } from '../../../src/index.ts'
import { eventsOf, withMesh } from '../../agent/fixtures.ts'

const WAYS: Record<string, SendOptions> = {
  'in causal order, until they are acknowledged': { ordering: 'causal', delivery: 'at-least-once' },
  'in causal order, at most once': { ordering: 'causal', delivery: 'at-most-once' },
  'plainly, on the lane for most': { ordering: 'none', delivery: 'at-most-once' },
  'untracked, on the control lane': { ordering: 'none', delivery: 'at-most-once', priority: 'high' }
}

describe('a change of transport [slow]', () => {
  for (const [way, options] of Object.entries(WAYS)) {
    it(`keeps messages in order: ${way}`, async () => {
      for (let seed = 1; seed <= 3; seed++) {
        await withMesh({ nodes: 2, seed, latency: [10, 40], transports: ['tcp', 'quic'] }, async (mesh) => {
          const received: number[] = []
          await mesh.nodes[1]!.agent('worker', { receive: ({ data }) => void received.push(data) })
          const sender = await mesh.nodes[0]!.agent('sender')
          const events = eventsOf(mesh, 0)
          let sent = 0
          for (let at = 0; at < 1_200; at++) {
            if (at % 300 === 0) mesh.detour('quic', at % 600 === 0 ? 0.2 : 5)
            for (let i = 0; i < 3; i++) void sender.send('worker', sent++, options)
            await mesh.advance(50)
          }
          await mesh.advance(5_000)
          const moves = events.filter((event) => event.kind === 'transport-changed' && event.traffic === 'small')
          assert.ok(moves.length >= 2, `seed ${seed}: ${moves.length} changes of transport`)
          assert.deepEqual(
            received,
            Array.from({ length: sent }, (_, i) => i),
            `seed ${seed}`
          )
        })
      }
    })
  }
})
