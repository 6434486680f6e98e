import assert from 'node:assert/strict'
import type { WireMessage } from '../../protocols/envelope/header/wire-message.ts'
import { PART_WINDOW } from '../../protocols/request-response/constants.ts'
import { MESSAGE_OVERHEAD_BYTES, WindowBudget } from '../../src/base/core/flow/adaptive-window.ts'
import { PartReader } from '../../src/messaging/calls/part-reader.ts'

const ROUND_TRIP = 100
const PART = { detach: () => PART, park: () => {} } as unknown as WireMessage

/** Streams on a long path whose senders use all their credit once per round trip. */
function streams(count: number, budget: WindowBudget) {
  let now = 0
  const path = { budget, now: () => now, roundTrip: () => ROUND_TRIP }
  const all = Array.from({ length: count }, () => {
    const grant = (parts: number): void => void (stream.credit += parts)
    const stream = { credit: PART_WINDOW.parts as number, reader: new PartReader(grant, () => {}, path) }
    return stream
  })
  /** Returns the number of parts sent. */
  const round = (isRead: boolean): number => {
    now += ROUND_TRIP
    let sent = 0
    for (const stream of all) {
      const parts = stream.credit
      stream.credit = 0
      for (let i = 0; i < parts; i++, sent++) {
        if (isRead) void stream.reader.next()
        stream.reader.push(PART, 10)
      }
    }
    return sent
  }
  return { readers: all.map(({ reader }) => reader), round }
}

describe('the windows of streams', () => {
  it('keep 1,000 streams within the budget when all their readers stall [slow]', async () => {
    const budget = new WindowBudget(2 ** 22)
    const { readers, round } = streams(1_000, budget)
    for (let i = 0; i < 3; i++) round(true)
    const growth = (round(false) - 1_000 * PART_WINDOW.parts) * MESSAGE_OVERHEAD_BYTES
    assert.ok(growth > 0 && growth <= budget.used && budget.used <= budget.limit, `${growth} of ${budget.used} bytes`)
    for (const reader of readers) await reader.return()
    assert.equal(budget.used, 0)
  })

  it('leave room to grow although earlier streams have fallen idle', () => {
    const budget = new WindowBudget(2 ** 22)
    for (let i = 0; i < 4; i++) {
      const { round } = streams(1, budget)
      const parts = Math.max(...Array.from({ length: 12 }, () => round(true)))
      assert.ok(parts > 4 * PART_WINDOW.parts, `stream ${i} reached ${parts} parts per round trip`)
    }
  })

  it('return the budget of an ended or failed stream as its buffered parts are read', async () => {
    const budget = new WindowBudget()
    const { readers, round } = streams(2, budget)
    for (let i = 0; i < 3; i++) round(true)
    round(false)
    readers[0]!.end()
    readers[1]!.fail(new Error('timed out'))
    assert.ok(budget.used > 0)
    await Array.fromAsync(readers[0]!)
    await assert.rejects(Array.fromAsync(readers[1]!), /timed out/)
    assert.equal(budget.used, 0)
  })
})
