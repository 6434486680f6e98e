import assert from 'node:assert/strict'
import { LogTimeline } from '../../../../src/pubsub/log/core/log-timeline.ts'

describe("a log's timeline", () => {
  it('is never late, and is early by a small part of the age [slow]', () => {
    const timeline = new LogTimeline()
    const now = 100_000
    for (let sequence = 1; sequence <= now; sequence++) timeline.add(sequence, sequence)
    for (let time = 1; time <= now; time += 97) {
      const early = time - 1 - timeline.before(time)!
      assert.ok(early >= 0 && early <= (now - time) / 256, `${early} ms early at ${time}`)
    }
    assert.equal(timeline.before(now + 1), undefined)
  })
})
