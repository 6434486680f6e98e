import assert from 'node:assert/strict'
import { Rates } from '../../src/node/reports/rates.ts'
import { RecentDurations } from '../../src/telemetry/core/recent-durations.ts'

/** The averaged rate after each second, given the events in each second. */
function ratesOf(events: number[]): number[] {
  const rates = new Rates()
  let total = 7
  return [0, ...events]
    .map((count, second) => {
      rates.advance(1_000 * second)
      total += count
      return rates.averaged('counter', total)
    })
    .slice(1)
}

describe('the figures in reports', () => {
  it('give a steady rate for one event in five seconds, and 0 a minute after the last', () => {
    const rates = ratesOf(Array.from({ length: 180 }, (_, second) => Number(second < 120 && second % 5 === 4)))
    for (const rate of rates.slice(30, 120)) assert.ok(rate > 0.17 && rate < 0.22, `${rate}`)
    assert.equal(rates.at(-1), 0)
  })

  it('follow a fast rate at once', () => {
    assert.deepEqual(ratesOf([0, 500, 20, 0, 0]), [0, 500, 20, 0, 0])
    assert.equal(ratesOf([...Array(100).fill(0), 8, 8]).at(-1), 8)
  })

  it('give each duration within 3 %', () => {
    const recent = new RecentDurations()
    const times = Array.from({ length: 200 }, (_, i) => 1_500 * 1.004 ** i)
    for (const ms of times) recent.note(ms)
    const reported = recent.histogram().flatMap(([ms, count]) => Array<number>(count).fill(ms))
    for (const [i, ms] of times.entries()) assert.ok(Math.abs(reported[i]! / ms - 1) <= 0.03, `${ms}`)
  })
})
