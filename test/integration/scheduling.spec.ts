import assert from 'node:assert/strict'
import { createHook } from 'node:async_hooks'
import { createNode } from '../../src/index.ts'

describe('scheduled sends on a real clock [slow]', () => {
  it('use one timer for 100,000 messages, and do not fire early beyond 2 ** 31 ms', async () => {
    await using node = await createNode()
    const received: unknown[] = []
    const agent = await node.agent('worker', { receive: ({ data }) => void received.push(data) })
    let timers = 0
    const hook = createHook({
      init(_id, type) {
        if (type === 'Timeout') timers++
      }
    }).enable()
    const sends = Array.from({ length: 100_000 }, (_, i) => agent.send('worker', i, { delay: 2 ** 31 + i }))
    hook.disable()
    await Promise.all(sends)
    assert.equal(timers, 1)
    const at = new Date(Date.now() + 100)
    await (await agent.send('worker', 'soon', { at })).settled
    assert(Date.now() >= at.getTime())
    assert.deepEqual(received, ['soon'])
    await assert.rejects(node.stop(), { code: 'ERR_ABANDONED', details: { delayedMessages: 100_000 } })
  })
})
