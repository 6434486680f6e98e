import assert from 'node:assert/strict'
import { getEventListeners } from 'node:events'
import { abortable, withDeadline } from '../../src/base/deadline.ts'
import { CountingClock } from './counting-clock.ts'

describe('deadlines', () => {
  for (const expected of ['done', 'ERR_TIMEOUT', 'ERR_ABORTED']) {
    it(`leave no timer or listener after ${expected}`, async () => {
      const time = new CountingClock()
      const controller = new AbortController()
      const work = Promise.withResolvers<string>()
      const result = withDeadline(work.promise, time.clock, { timeout: 1, signal: controller.signal })
      if (expected === 'done') work.resolve('done')
      else if (expected === 'ERR_TIMEOUT') time.tick()
      else controller.abort()
      assert.equal(await result.catch((error) => error.code), expected)
      assert.equal(time.pending, 0)
      assert.deepEqual(getEventListeners(controller.signal, 'abort'), [])
    })
  }

  it('report the reason of a signal that is already aborted', async () => {
    const result = abortable(Promise.reject(new Error('ignored')), AbortSignal.abort('why'))
    await assert.rejects(result, { code: 'ERR_ABORTED', cause: 'why' })
  })
})
