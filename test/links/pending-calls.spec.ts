import assert from 'node:assert/strict'
import { PendingCalls } from '../../src/links/pending-calls.ts'
import { CountingClock } from '../base/counting-clock.ts'

describe('pending calls', () => {
  it('are answered only by their target, and leave no timer behind', async () => {
    const clockwork = new CountingClock()
    const calls = new PendingCalls<string, string>(clockwork.clock)
    const { id, promise } = calls.add('a', undefined, { timeout: 10 })
    assert.equal(calls.get('b', id), undefined)
    calls.get('a', id)!.resolve('reply')
    assert.equal(await promise, 'reply')
    assert.deepEqual([calls.has('a'), clockwork.pending], [false, 0])
  })

  it('time out after their extensions', async () => {
    const clockwork = new CountingClock()
    const calls = new PendingCalls<string, string>(clockwork.clock)
    const extensions = [5, 0]
    const { promise } = calls.add('a', undefined, { timeout: 10, extension: () => extensions.shift()! })
    for (let ms = 0; ms < 14; ms++) clockwork.tick()
    assert(calls.has('a'))
    for (let ms = 0; ms < 3; ms++) clockwork.tick()
    await assert.rejects(promise, { code: 'ERR_TIMEOUT' })
    assert(!calls.has('a'))
  })

  it('fail by target', async () => {
    const calls = new PendingCalls<string, string>(new CountingClock().clock)
    const [lost, kept] = ['a', 'b'].map((target) => calls.add(target, undefined, {}))
    calls.fail('a', () => new Error('closed'))
    await assert.rejects(lost!.promise, /closed/)
    assert(calls.has('b'))
    calls.failAll(() => new Error('stopped'))
    await assert.rejects(kept!.promise, /stopped/)
  })
})
