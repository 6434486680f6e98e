import assert from 'node:assert/strict'
import type { Node } from '../../../src/index.ts'
import { openInternals } from '../../kit/node-internals.ts'
import { record } from '../../kit/record.ts'

const HOUR = 3_600_000

const refusals: Record<string, (node: Node) => Promise<unknown>> = {
  rumour: (node) => node.gossip.spread('news', 1),
  'encrypted message': async (node) => (await node.agent('robot')).send('base', 1, { encrypt: true })
}

describe('a clock that jumps', () => {
  for (const [name, provoke] of Object.entries(refusals)) {
    it(`is reported on both nodes after a refused ${name}`, async () => {
      await using right = await openInternals()
      await right.node.agent('base', { receive: () => {} })
      await using wrong = await openInternals({ bootstrap: right.node.multiaddrs })
      const reports = [right, wrong].map(({ node }) =>
        record(node.events()).first((event) => event.kind === 'clock-skew')
      )
      wrong.clock.ahead = HOUR
      provoke(wrong.node).catch(() => {})
      const seen = (await Promise.all(reports)).map(({ peer, offset }) => [peer, Math.round(offset / HOUR)])
      assert.deepEqual(seen, [
        [wrong.peer, 1],
        [right.peer, -1]
      ])
    })
  }
})
