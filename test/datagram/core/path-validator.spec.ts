import assert from 'node:assert/strict'
import { PathValidator } from '../../../src/datagram/core/path-validator.ts'
import { seeded } from '../../base/core/seeded.ts'

describe('PathValidator', () => {
  const told = [1, 2].map((port) => ({ address: '192.0.2.1', port }))
  const [home, away] = told as [(typeof told)[0], (typeof told)[0]]

  it('accepts only an address that answers its challenge', () => {
    const where = new PathValidator(seeded(1))
    where.endpoints = told
    const token = where.receivedFrom(home, 0, 100)!
    assert.deepEqual([where.endpoints, where.proved], [[home], false])
    assert.equal(where.repeated(token + 1), false)
    assert.equal(where.repeated(token), true)
    assert.deepEqual([where.endpoints, where.proved], [[home], true])

    const next = where.receivedFrom(away, 0, 100)!
    assert.notEqual(next, token)
    assert.deepEqual(where.endpoints, [home])
    assert.equal(where.repeated(token), false, 'it was for another place')
    assert.equal(where.repeated(next), true)
    assert.deepEqual(where.endpoints, [away])
  })

  it('repeats the challenge until it is answered', () => {
    const where = new PathValidator(seeded(2))
    const token = where.receivedFrom(home, 0, 100)
    assert.equal(where.receivedFrom(home, 99, 100), undefined)
    assert.equal(where.receivedFrom(home, 100, 100), token)
    where.repeated(token!)
    assert.equal(where.receivedFrom(home, 1_000, 100), undefined)
    const other = where.receivedFrom(away, 1_000, 100)!
    where.receivedFrom(home, 1_001, 100)
    assert.equal(where.repeated(other), false, 'it has come back meanwhile')
  })
})
