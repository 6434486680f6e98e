import assert from 'node:assert/strict'
import type { FlushScheduler } from '../../src/links/flow/flush-scheduler.ts'
import type { StreamLink } from '../../src/links/link.ts'
import { AckDeadlines } from '../../src/messaging/point-to-point/ack-deadlines.ts'
import { LinkState } from '../../src/messaging/point-to-point/link-state.ts'
import { VirtualTime } from '../../src/testing/time.ts'

describe('an acknowledgement timeout', () => {
  it('excludes the time for which this node was stalled', async () => {
    const time = new VirtualTime()
    const clock = time.clock()
    const life = new AckDeadlines(clock)
    const link = { closed: false, progress: { timeLeft: () => 0 } } as StreamLink
    const conversation = new LinkState(link, {} as FlushScheduler)
    link.state = conversation
    const failures: unknown[] = []
    const entry = {
      timeout: 5_000,
      acknowledged: () => {},
      recognised: () => {},
      failed: (error: unknown) => failures.push(error)
    }
    life.add(link)
    conversation.sent.push({ entry, at: clock.monotonic() })
    life.awaited()
    await time.advance(1_200)
    const { monotonic } = clock
    clock.monotonic = () => monotonic() + 60_000
    await time.advance(3_000)
    assert.deepEqual(failures, [])
    await time.advance(2_000)
    assert.deepEqual(
      failures.map((error) => (error as { code: string }).code),
      ['ERR_TIMEOUT']
    )
  })
})
