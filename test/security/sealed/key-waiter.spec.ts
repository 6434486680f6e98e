import assert from 'node:assert/strict'
import { KeyWaiter } from '../../../src/security/sealed/key-waiter.ts'
import { VirtualTime } from '../../../src/testing/time.ts'

describe("the budget for waiting for a publisher's keys", () => {
  it('is spent once by readers that wait at the same time', async () => {
    const time = new VirtualTime()
    const clock = time.clock(0)
    const waiter = new KeyWaiter(clock)
    const keysAfter = (ms: number): Promise<string> =>
      waiter.with(
        'publisher',
        () => new Promise((resolve) => clock.after(ms, () => resolve('keys'))),
        () => 'late'
      )
    const duringOutage = Promise.all([60_000, 60_000, 60_000].map(keysAfter))
    assert.deepEqual(await time.run(duringOutage, 6_000), ['late', 'late', 'late'])
    assert.equal(await time.run(keysAfter(200), 1_000), 'late')
    await time.advance(10_000)
    assert.equal(await time.run(keysAfter(200), 1_000), 'keys')
  })
})
