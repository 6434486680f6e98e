import assert from 'node:assert/strict'
import { WriteBehind } from '../../src/storage/store/write-behind.ts'
import { VirtualTime } from '../../src/testing/time.ts'

/** Records writes and fails a given number of times. */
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
  it('writes each changed key once, after a delay and on close', async () => {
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

  it('retries a failed write after the retry delay, or otherwise at the next change', async () => {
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
