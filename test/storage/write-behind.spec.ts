import assert from 'node:assert/strict'
import { WriteBehind } from '../../src/storage/write-behind.ts'
import { VirtualTime } from '../../src/testing/time.ts'

/** A disk that notes what it is given, and fails as often as it is told. */
function disk() {
  const written: string[][] = []
  const self = {
    written,
    failures: 0,
    write: async (keys: readonly string[]): Promise<void> => {
      if (self.failures-- > 0) throw new Error('full')
      written.push([...keys])
    }
  }
  return self
}

describe('write-behind', () => {
  it('writes what has changed once, in a while, and at the end', async () => {
    const [time, to] = [new VirtualTime(), disk()]
    const behind = new WriteBehind({ clock: time.clock(), linger: 100, write: to.write })
    for (const key of ['a', 'b', 'a']) behind.changed(key)
    await time.advance(99)
    assert.deepEqual(to.written, [])
    await time.advance(1)
    assert.deepEqual(to.written, [['a', 'b']])
    behind.changed('c')
    await behind.close()
    behind.changed('d')
    await time.advance(1_000)
    assert.deepEqual(to.written, [['a', 'b'], ['c']])
  })

  it('writes again what failed: after a while, or with the next change where nothing else is asked for', async () => {
    for (const retry of [500, undefined]) {
      const [time, to] = [new VirtualTime(), disk()]
      const behind = new WriteBehind({ clock: time.clock(), linger: 100, retry, write: to.write })
      to.failures = 1
      behind.changed('a')
      await time.advance(100)
      await time.advance(500)
      assert.deepEqual(to.written, retry === undefined ? [] : [['a']])
      behind.changed('b')
      await time.advance(100)
      assert.deepEqual(to.written, retry === undefined ? [['a', 'b']] : [['a'], ['b']])
    }
  })
})
