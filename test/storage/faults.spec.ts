import assert from 'node:assert/strict'
import type { MeshError } from '../../protocols/errors.ts'
import { RestartableStore } from './restartable-store.ts'

function change(key: string, value: string | undefined) {
  return [{ key, value: value === undefined ? undefined : Buffer.from(value) }]
}

async function lives(seed = 1): Promise<RestartableStore> {
  const lives = new RestartableStore(seed)
  await lives.open()
  await lives.run(lives.write(change('a', 'before')))
  return lives
}

async function refusal(promise: Promise<unknown>): Promise<MeshError> {
  return promise.then(
    () => assert.fail('it was acknowledged'),
    (error) => error
  )
}

describe('a store whose disk fails', () => {
  it('rejects and permanently discards all pending writes when a sync fails', async () => {
    for (let seed = 0; seed < 50; seed++) {
      const fixture = await lives(seed)
      fixture.disk.conditions.syncFailure = 1
      const refused = [change('a', 'refused'), change('b', 'refused')].map((changes) => refusal(fixture.write(changes)))
      await fixture.time.advance(0.5)
      // This write depends on the pending one, although its own sync would succeed.
      refused.push(refusal(fixture.write(change('c', 'refused'))))
      const versions = ['a', 'b', 'c'].map((key) => fixture.store.version(key))
      await fixture.time.advance(0.6)
      fixture.disk.conditions.syncFailure = 0
      for (const { code, details } of await fixture.run(Promise.all(refused)))
        assert.deepEqual([code, details?.['reason']], ['ERR_STORAGE', 'EIO'])
      assert.deepEqual(await fixture.contents(), new Map([['a', 'before']]))
      const later = seed % 2 === 0 ? fixture.run(fixture.write(change('b', 'later'))) : undefined
      await later
      assert.ok(!versions.includes(fixture.store.version('b')), 'a version means two values')
      fixture.crash()
      // This checks the recovered content itself.
      await fixture.open()
      assert.equal((await fixture.contents()).get('b'), later && 'later')
    }
  })

  it('discards a partial write on a full disk, even without space for a new segment', async () => {
    for (let seed = 0; seed < 50; seed++) {
      const fixture = await lives(seed)
      const used = [...fixture.disk.files().values()].reduce((sum, size) => sum + size, 0)
      fixture.disk.conditions.capacity = used + 250
      const refused = ['b', 'c', 'd'].map((key) => refusal(fixture.write(change(key, 'x'.repeat(100)))))
      await fixture.run(Promise.all(refused))
      fixture.disk.conditions.capacity = Number.POSITIVE_INFINITY
      if (seed % 2 === 0) fixture.crash()
      else await fixture.close()
      await fixture.open()
      assert.deepEqual(await fixture.contents(), new Map([['a', 'before']]))
    }
  })

  it('recovers when space is freed', async () => {
    const fixture = await lives()
    fixture.disk.conditions.capacity = 2_000
    const big = 'x'.repeat(3_000)
    for (let i = 0; i < 20; i++) {
      const { code, retryable, details } = await refusal(fixture.run(fixture.write(change('b', big))))
      assert.deepEqual([code, retryable, details?.['reason']], ['ERR_STORAGE', true, 'ENOSPC'])
    }
    assert.ok(fixture.disk.files().size <= 2, [...fixture.disk.files()].join(' '))
    assert.deepEqual(await fixture.contents(), new Map([['a', 'before']]))
    fixture.disk.conditions.capacity = Number.POSITIVE_INFINITY
    await fixture.run(fixture.write(change('b', big)))
    fixture.crash()
    await fixture.open()
    assert.equal((await fixture.contents()).get('b'), big)
  })

  it('keeps its data and names the cause when opened on a full or read-only disk', async () => {
    for (const [conditions, reason] of [
      [{ capacity: 10 }, 'ENOSPC'],
      [{ readOnly: true }, 'EROFS']
    ] as const) {
      const fixture = await lives()
      await fixture.close()
      Object.assign(fixture.disk.conditions, conditions)
      const { code, details } = await refusal(fixture.open())
      assert.deepEqual([code, details], ['ERR_STORAGE', { key: 'dataDir', reason }])
      Object.assign(fixture.disk.conditions, { capacity: Number.POSITIVE_INFINITY, readOnly: false })
      await fixture.open()
      assert.deepEqual(await fixture.contents(), new Map([['a', 'before']]))
    }
  })
})
