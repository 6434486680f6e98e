import assert from 'node:assert/strict'
import { TimerQueue } from '../../src/base/timer-queue.ts'
import { VirtualTime } from '../../src/testing/time.ts'

/** Two deadlines are due after a second, of which the node was stalled for all but 400 ms. */
async function awoken(heard: boolean) {
  const time = new VirtualTime()
  const clock = time.clock()
  const late: string[] = []
  const alarm = new TimerQueue<{ name: string; at: number; slot: number }>(clock, ({ name }) => late.push(name), heard)
  const [answered, silent] = ['answered', 'silent'].map((name) => ({ name, at: 1_000, slot: -1 }))
  alarm.add(answered!)
  alarm.add(silent!)
  await time.advance(400)
  const { monotonic } = clock
  clock.monotonic = () => monotonic() + 60_000
  await time.advance(601)
  alarm.remove(answered!)
  await time.advance(200)
  return late
}

describe('deadlines after a local stall', () => {
  it('wait until pending input has been read', async () => {
    assert.deepEqual(await awoken(true), ['silent'])
  })

  it('fire at once if no input could meet them', async () => {
    assert.deepEqual(await awoken(false), ['answered', 'silent'])
  })
})
