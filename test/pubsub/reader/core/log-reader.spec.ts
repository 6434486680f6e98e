import assert from 'node:assert/strict'
import { LogReader } from '../../../../src/pubsub/reader/core/log-reader.ts'

const header = { session: 1, log: 7, isStored: true, isEnding: false, history: [{ run: 5, sequence: 9 }] }

/** It has received the entries 2, 4 and 6. */
function started(): LogReader {
  const reader = new LogReader('p', true)
  assert.equal(reader.place(header, 0, 'started'), false)
  for (const sequence of [2, 4, 6]) reader.receive(sequence, 5)
  return reader
}

describe('a reader of a log', () => {
  it('resumes before its first unfinished entry, and skips the later ones that it has finished', () => {
    const reader = started()
    for (const sequence of [2, 6]) reader.settle(7, sequence, 5)
    const next = new LogReader('p', true, reader.checkpoint)
    assert.deepEqual([next.received, next.receive(4, 5), next.receive(6, 5)], [3, true, false])
  })

  it('keeps its unfinished entries when the publisher restarts', () => {
    const reader = started()
    assert.equal(reader.place({ ...header, session: 2 }, 6, 'started'), false)
    assert.deepEqual([reader.position, reader.unfinished], [1, 3])
  })

  for (const [name, log, kind] of [
    ['replaced', 8, 'started'],
    ['restored', 7, 'diverged']
  ] as const) {
    it(`reports a ${name} log, and does not take its entries for the earlier ones`, () => {
      const reader = started()
      assert.equal(reader.place({ ...header, session: 2, log }, 0, kind), true)
      reader.receive(2, 6)
      reader.settle(7, 2, 5)
      assert.equal(reader.position, 1)
    })
  }
})
