import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { ValueCache } from '../../src/storage/store/value-cache.ts'

const MiB = 1_048_576

describe('ValueCache', () => {
  it('keeps recently read small values in bounded memory', () => {
    const recent = new ValueCache()
    const kept = (8 * MiB) / 4_096
    for (let i = 0; i < kept; i++) recent.add(`${i}`, new Uint8Array(4_096))
    assert.ok(recent.get('0'))
    recent.add('one more', new Uint8Array(1))
    assert.ok(recent.get('0'), 'asked for a moment ago')
    assert.equal(recent.get('1'), undefined)
    recent.add('large', new Uint8Array(4_097))
    assert.equal(recent.get('large'), undefined)
  })

  it('looks for its oldest value rarely during a long scan', () => {
    const recent = new ValueCache()
    const value = new Uint8Array(1_024)
    const searches = mock.method(Map.prototype, 'keys')
    for (let i = 0; i < 20_000; i++) recent.add(`${i}`, value)
    const count = searches.mock.callCount()
    searches.mock.restore()
    assert.ok(count < 100, `${count} searches`)
    assert.deepEqual([recent.get('0'), recent.get('19999')?.length], [undefined, 1_024])
  })

  it('updates only cached keys', () => {
    const recent = new ValueCache()
    recent.add('a', Buffer.from('old'))
    recent.update('a', Buffer.from('new'))
    recent.update('b', Buffer.from('never asked for'))
    assert.deepEqual([recent.get('a'), recent.get('b')], [Buffer.from('new'), undefined])
    recent.update('a', new Uint8Array(5_000))
    assert.equal(recent.get('a'), undefined)
    recent.add('a', Buffer.from('again'))
    recent.update('a', undefined)
    assert.equal(recent.get('a'), undefined)
  })
})
