import assert from 'node:assert/strict'
import { mock } from 'node:test'
import FakeTimers from '@sinonjs/fake-timers'
import { createMesh } from '../../src/testing/index.ts'

/** Jest and Vitest use Sinon's timers. */
const RUNNERS: Record<string, () => Disposable> = {
  'node:test': () => {
    mock.timers.enable()
    return { [Symbol.dispose]: () => mock.timers.reset() }
  },
  Sinon: () => {
    const clock = FakeTimers.install({ toFake: Object.keys(FakeTimers.timers) as never })
    return { [Symbol.dispose]: () => void clock.uninstall() }
  }
}

describe('the test kit under fake timers', () => {
  for (const [runner, install] of Object.entries(RUNNERS)) {
    it(`runs with those of ${runner}`, async () => {
      const original = queueMicrotask
      const earlier = new Date(5)
      {
        using _timers = install()
        await using mesh = await createMesh({ nodes: 2, seed: 1, disks: true })
        await mesh.nodes[1]!.agent('echo', { handle: { echo: ({ data }) => data }, receive: () => {} })
        const caller = await mesh.nodes[0]!.agent('caller')
        const { data } = await caller.request('echo', [earlier, new Date(7)], { type: 'echo' })
        assert.deepEqual(data.map(Number), [5, 7])
        await (await caller.send('echo', 1, { durable: true })).settled
        await mesh.advance(1_000)
      }
      assert.equal(queueMicrotask, original)
    })
  }
})
