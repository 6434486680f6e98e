import assert from 'node:assert/strict'
import fc from 'fast-check'
import type { Seek } from '../../../../protocols/publish-subscribe/messages.ts'
import { matches } from '../../../../src/base/core/topic-pattern.ts'
import { type SeekableLog, startOf } from '../../../../src/pubsub/cursor/core/start.ts'
import { cutAfter, followsCut, type LogCut } from '../../../../src/pubsub/log/core/log-timeline.ts'
import { TopicIndex } from '../../../../src/pubsub/log/core/topic-index.ts'
import { pattern, topic } from './patterns.ts'

const SEEK: Seek = { id: 1, start: 'position', value: 0, log: 7, history: [], creation: undefined }
const number = fc.nat(30)

/** A log whose oldest entries are evicted. Each entry's time is its sequence number. */
const logs = fc.tuple(fc.array(topic, { maxLength: 30, size: 'max' }), number).map(([names, count]) => {
  const entries = names.map((topic, i) => ({ topic, sequence: i + 1 }))
  const newest = entries.length
  const first = Math.min(count, newest) + 1
  const topics = new TopicIndex()
  for (const { topic, sequence } of entries) topics.add(topic, sequence, 1)
  for (const { topic, sequence } of entries.slice(0, first - 1)) topics.evict(topic, sequence, sequence, 1)
  const before = (time: number): number => Math.max(0, Math.min(newest, time - 1))
  const log: SeekableLog = { logId: 7, first, newest, began: 0, history: [], topics, before }
  return { log, entries }
})

describe('the start of a seek', () => {
  const starts: Record<string, (from: number) => [Partial<Seek>, LogCut | undefined, number, boolean]> = {
    // The seek, the subscription's creation, the first entry that it wants, and whether evicted ones are a gap.
    'the start': () => [{ start: 'start' }, undefined, 1, false],
    'a time': (value) => [{ start: 'time', value }, undefined, value, false],
    'a sequence number': (value) => [{ start: 'sequence', value }, undefined, value, true],
    'a position': (value) => [{ value }, undefined, value + 1, true],
    'a position in another log': (value) => [{ value, log: 8 }, undefined, 1, true],
    'its creation': (after) => [{ start: 'creation' }, cutAfter(after), after + 1, true],
    'its creation in an earlier run': (time) => [
      { start: 'creation' },
      { after: 0, time, timedThrough: 30 },
      time,
      true
    ]
  }
  for (const [name, plan] of Object.entries(starts)) {
    it(`gives a reader the retained entries and the gaps from ${name}`, () => {
      fc.assert(
        fc.property(logs, pattern, number, ({ log, entries }, pattern, from) => {
          const [seek, creation, wanted, reportsGaps] = plan(Math.min(from, log.newest))
          const { position, cut, excused = 0 } = startOf({ ...SEEK, ...seek }, pattern, log, creation)
          const matching = entries.filter(({ topic }) => matches(pattern, topic)).map(({ sequence }) => sequence)
          const retained = matching.filter((one) => one >= log.first)
          assert.deepEqual(
            retained.filter((one) => one > position && (cut === undefined || followsCut(cut, one, one))),
            retained.filter((one) => one >= wanted)
          )
          const isMissed = matching.some((one) => one >= wanted && one < log.first)
          assert.equal(log.topics.find(pattern).lost > Math.max(position, excused), reportsGaps && isMissed)
        })
      )
    })
  }

  it('goes back to where a restored log agrees with what the reader has seen', () => {
    fc.assert(
      fc.property(fc.integer({ min: 1, max: 30 }), number, number, (copied, lost, added) => {
        const newest = copied + added
        const history = [{ run: 1, sequence: copied }, ...(added > 0 ? [{ run: 2, sequence: newest }] : [])]
        const log = { logId: 7, first: 1, newest, began: copied, history, topics: new TopicIndex(), before: () => 0 }
        const seek = { ...SEEK, value: copied + lost, history: [{ run: 1, sequence: copied + lost }] }
        assert.deepEqual(startOf(seek, '>', log, undefined), { position: copied, isDiverged: lost > 0 })
      })
    )
  })
})
