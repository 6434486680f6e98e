import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { POLL_MS } from '../../../protocols/replicated-topics/constants.ts'
import type { Clock } from '../../../src/base/ports.ts'
import { IdleWatch } from '../../../src/pubsub/replicated/client/idle-watch.ts'
import type { TopicClient } from '../../../src/pubsub/replicated/client/topic-client.ts'
import { PatternWatch } from '../../../src/pubsub/replicated/leader/pattern-watch.ts'
import { range, topicsMesh } from './kit.ts'

describe('idle readers of replicated publications', () => {
  it('all wait in a few calls, however many they are', async () => {
    const timers: (() => void)[] = []
    const clock = { after: (_: number, run: () => void) => timers.push(run) && { cancel() {} } }
    const insist = mock.fn(() => new Promise(() => {}))
    const watch = new IdleWatch(clock as unknown as Clock, { insist } as unknown as TopicClient)
    let woken = 0
    for (const n of range(0, 30_000))
      void watch.add({ watched: () => ({ pattern: `user.${n}`, after: 0, run: 0 }), passed() {} }).then(() => woken++)
    for (const run of timers) run()
    await Promise.resolve()
    assert.deepEqual([woken, insist.mock.callCount()], [0, 30])
  })

  it('cost the leader no pattern while the log stands still, and get the next publication at once', async () => {
    await using kit = await topicsMesh()
    const options = { delivery: 'at-least-once' } as const
    const readers = [await kit.subscribe(4, options)]
    readers.push(...(await Promise.all(range(1, 150).map((n) => kit.subscribe(4, options, undefined, `user.${n}`)))))
    for (const n of [1, 2]) {
      await kit.mesh.advance(3 * POLL_MS)
      const scan = mock.method(PatternWatch.prototype, 'scan')
      await kit.mesh.advance(3 * POLL_MS).finally(() => scan.mock.restore())
      assert.equal(scan.mock.callCount(), 0)
      await kit.publish([n], `user.${n}`)
      await kit.until(() => readers[n]!.got.length === 1, 200)
      if (n === 1) kit.mesh.crash(await kit.leader())
    }
  })
})
