import assert from 'node:assert/strict'
import { SendWindow } from '../../../src/network/core/send-window.ts'
import { Uplink } from '../../../src/network/core/uplink.ts'

/** Connections that send through one queue for `ms`. The first `frozen` of them get no answers to their data. */
function upload({ connections, rate, roundTrip, ms = 20_000, frozen = 0 }) {
  const uplink = new Uplink()
  const windows = Array.from({ length: connections }, () => new SendWindow(uplink))
  const answers: { at: number; id: number; window: SendWindow }[] = []
  let [id, busyUntil, longestQueue] = [0, 0, 0]
  const fill = (window: SendWindow, now: number): void => {
    while (!window.isFull) {
      const bytes = window.step
      window.sent += bytes
      window.pinged(++id, now, bytes)
      busyUntil = Math.max(busyUntil, now) + bytes / rate
      if (now > ms / 2) longestQueue = Math.max(longestQueue, busyUntil - now)
      if (windows.indexOf(window) >= frozen) answers.push({ at: busyUntil + roundTrip, id, window })
    }
  }
  for (const window of windows) {
    window.pinged(0, -roundTrip)
    window.answered(0, 0, 0)
  }
  for (const window of windows) fill(window, 0)
  const burst = busyUntil * rate
  for (const { at, id, window } of answers) {
    if (at > ms) break
    window.answered(id, at, 0)
    fill(window, at)
  }
  const use = windows.reduce((sum, { confirmed }) => sum + confirmed, 0) / rate / ms
  return { uplink, windows, burst, longestQueue, use }
}

describe('Uplink', () => {
  it('keeps the first burst and the queue of many connections small', () => {
    const { burst, longestQueue, use } = upload({ connections: 24, rate: 250, roundTrip: 40 })
    assert.ok(burst < 120_000 && longestQueue < 600 && use > 0.95, JSON.stringify({ burst, longestQueue, use }))
  })

  for (const [roundTrip, frozen] of [
    [2, 0],
    [600, 0],
    [100, 4]
  ]) {
    it(`fills a fast link with a round trip of ${roundTrip} ms and ${frozen} frozen peers`, () => {
      const { use } = upload({ connections: 8, rate: 2_500, roundTrip, frozen, ms: 40_000 })
      assert.ok(use > 0.9, `${use} of the rate`)
    })
  }

  it('forgets the bytes of closed connections', () => {
    const { uplink, windows } = upload({ connections: 3, rate: 250, roundTrip: 40, frozen: 3 })
    assert.equal(uplink.isFull, true)
    windows[0]!.close()
    windows[0]!.pinged(1, 1)
    assert.equal(uplink.isFull, false)
  })
})
