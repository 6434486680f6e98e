import assert from 'node:assert/strict'
import { TimerQueue } from '../../src/base/timer-queue.ts'
import { VirtualTime } from '../../src/testing/time.ts'

/** Two are due after a second, for all of which but 400 ms the node stood still. */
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

describe('deadlines after the node itself has stood still', () => {
  it('wait until it has read what came meanwhile', async () => {
    assert.deepEqual(await awoken(true), ['silent'])
  })

  it('are over at once where no word could meet them', async () => {
    assert.deepEqual(await awoken(false), ['answered', 'silent'])
  })
})
