import assert from 'node:assert/strict'
import { decodeClock, encodeClock } from '../../../protocols/publish-subscribe/clock-codec.ts'
import { SteadyClock } from '../../../src/pubsub/common/steady-clock.ts'
import { PeerClocks } from '../../../src/pubsub/interest/peer-clocks.ts'
import { VirtualTime } from '../../../src/testing/time.ts'

/** Locates the monotonic time 0, which is 5,000 on the peer's clock. */
function locating(transferTime = 0) {
  const time = new VirtualTime()
  const clock = time.clock()
  const tokens: number[] = []
  const results: (number | undefined)[] = []
  const clocks = new PeerClocks({
    self: 'self',
    clock,
    steady: new SteadyClock(clock),
    transit: { after: (ms, _peers, expired) => clock.after(transferTime + ms, expired) },
    view: { knows: () => true, incarnationOf: () => 1 },
    outbound: { signal: (_peer, _kind, body) => tokens.push(decodeClock(body).token) > 0 }
  })
  clocks.locate('peer', 5_000, { located: (at) => results.push(at), sequenceAt: (at) => Number(at > -50) })
  const answer = (from = 'peer') =>
    clocks.onAnswer(from, encodeClock({ token: tokens.at(-1)!, time: 5_000 + clock.monotonic() }))
  return { time, clocks, results, answer }
}

describe("locating a moment of a peer's clock", () => {
  it('repeats a slow query, and errs towards an earlier time', async () => {
    const { time, results, answer } = locating()
    for (const delay of [200, 10]) {
      await time.advance(delay)
      answer()
    }
    assert.deepEqual(
      results.map((at) => Math.round(at!)),
      [-11]
    )
  })

  it('repeats a query that has waited behind a transfer', async () => {
    const { time, results, answer } = locating(60_000)
    for (const delay of [30_000, 10]) {
      await time.advance(delay)
      answer()
    }
    // The allowance for drift adds 30 ms.
    assert.deepEqual(
      results.map((at) => Math.round(at!)),
      [-41]
    )
  })

  it("ignores another peer's answer, and times out", async () => {
    const { time, results, answer } = locating()
    answer('other')
    await time.advance(120_000)
    assert.deepEqual(results, [undefined])
  })

  it('outlasts a loss of contact, but not a restart', () => {
    const { clocks, results, answer } = locating()
    clocks.down('peer', true)
    clocks.joining('peer', 1)
    assert.deepEqual(results, [])
    clocks.joining('peer', 2)
    answer()
    assert.deepEqual(results, [undefined])
  })
})
