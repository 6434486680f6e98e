import assert from 'node:assert/strict'
import fc from 'fast-check'
import { LogCursor } from '../../../../src/pubsub/reader/core/log-cursor.ts'

const range = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => from + i)

describe('a cursor', () => {
  it('never passes an unsettled entry', () => {
    fc.assert(
      fc.property(fc.shuffledSubarray(range(1, 30), { minLength: 0 }), (settled) => {
        const cursor = new LogCursor(0)
        for (const sequence of range(1, 30)) cursor.delivered(sequence)
        cursor.passed(40)
        const done = new Set<number>()
        for (const sequence of settled) {
          cursor.settled(sequence)
          done.add(sequence)
          const open = range(1, 30).find((one) => !done.has(one))
          assert.equal(cursor.position, open === undefined ? 40 : open - 1)
        }
      })
    )
  })

  it('passes a million entries that settle behind an unsettled one [slow]', () => {
    const cursor = new LogCursor(0)
    cursor.delivered(1)
    for (let entry = 2; entry <= 1_000_000; entry++) {
      cursor.delivered(entry)
      cursor.settled(entry)
    }
    assert.equal(cursor.position, 0)
    cursor.settled(1)
    assert.equal(cursor.position, 1_000_000)
  })
})
