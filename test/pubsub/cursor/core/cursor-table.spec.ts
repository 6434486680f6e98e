import assert from 'node:assert/strict'
import fc from 'fast-check'
import { matches } from '../../../../src/base/core/topic-pattern.ts'
import { Cursor } from '../../../../src/pubsub/cursor/core/cursor.ts'
import { CursorTable } from '../../../../src/pubsub/cursor/core/cursor-table.ts'
import { pattern, topic } from './patterns.ts'

/** A power of two, so that the sums of weights are exact. */
const CAPACITY = 4_096

/** A table, and a list of all that was published. */
class Model {
  readonly table = new CursorTable(16, (size) => size / CAPACITY)
  readonly entries: { topic: string; sequence: number; size: number }[] = []

  open(pattern: string): Cursor {
    const cursor = new Cursor({ peer: 'p', agent: 'a', pattern, kind: 'live', seeks: false }, this.entries.length, 0)
    this.table.add(cursor, pattern)
    return cursor
  }

  publish(topic: string, size: number, isFromHandler = false): boolean {
    const cursors = this.table.match(topic)
    if (this.table.blocker(cursors, size, isFromHandler) !== undefined) return false
    const sequence = this.entries.length + 1
    this.entries.push({ topic, sequence, size })
    this.table.hold(cursors, sequence, size)
    return true
  }

  neededBy(cursors: readonly Cursor[]) {
    return this.entries.filter(({ topic, sequence }) =>
      cursors.some(
        ({ isPinning, position, owner }) => isPinning && position < sequence && matches(owner.pattern, topic)
      )
    )
  }

  weightFor(cursors: readonly Cursor[]): number {
    return this.neededBy(cursors).reduce((sum, { size }) => sum + size / CAPACITY, 0)
  }
}

const action = fc.constantFrom('publish', 'publish', 'publish', 'advance', 'advance', 'open', 'unpin', 'remove')
const size = fc.constantFrom(1, 3, 100, 1_000)
const steps = fc.array(fc.record({ action, topic, pattern, size, n: fc.nat() }), { maxLength: 80, size: 'max' })

describe('the cursor table', () => {
  it('keeps exactly the entries that a cursor needs, within the limit of the log', () => {
    fc.assert(
      fc.property(steps, (steps) => {
        const model = new Model()
        const { table, entries } = model
        const cursors = [model.open('>')]
        for (const { action, topic, pattern, size, n } of steps) {
          const cursor = cursors[n % cursors.length]!
          if (action === 'publish') model.publish(topic, size, n % 2 === 0)
          else if (action === 'open') cursors.push(model.open(pattern))
          else if (action === 'advance') table.advance(cursor, n % (entries.length + 1))
          else table[action](cursor)
          assert.deepEqual(
            entries.filter(({ topic, sequence }) => table.needs(topic, sequence)),
            model.neededBy(cursors)
          )
          assert.ok(table.weight > model.weightFor(cursors) - cursors.length / 512 && table.weight <= 1)
          for (const one of cursors) {
            // Only a hold that the position is in the middle of is estimated.
            const error = one.backlog - model.weightFor([one])
            assert.ok(Math.abs(error) < 1 / 512, `${error}`)
          }
        }
        for (const cursor of cursors) table.advance(cursor, entries.length)
        assert.deepEqual([table.weight, table.holding.size], [0, 0])
      })
    )
  })

  it('gives a cursor 4/5 of the free space, or 16/17 for the publications of handlers', () => {
    const model = new Model()
    const fill = (cursor: Cursor, isFromHandler: boolean): number => {
      while (model.publish(cursor.owner.pattern, 1, isFromHandler));
      return cursor.backlog * CAPACITY
    }
    const [first, second] = [model.open('a'), model.open('b')]
    assert.equal(fill(first, false), Math.floor((CAPACITY * 4) / 5))
    const held = fill(first, true)
    assert.equal(held, Math.floor((CAPACITY * 16) / 17))
    assert.equal(fill(second, false), Math.floor(((CAPACITY - held) * 4) / 5))
    assert.ok(model.publish('unread', 1))
  })

  it('charges an entry once, however many cursors need it', () => {
    const model = new Model()
    for (const pattern of ['a', '*', '>']) model.open(pattern)
    model.publish('a', 1_024)
    assert.equal(model.table.weight, 1 / 4)
  })
})
