import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import {
  decodeGraft,
  decodeHave,
  encodeGossip,
  encodeGraft,
  encodeHave,
  Gossip
} from '../../../protocols/plumtree/codec.ts'
import { MAX_ANNOUNCEMENTS } from '../../../protocols/plumtree/constants.ts'

const payload = Uint8Array.from({ length: 40 }, (_, i) => 250 + i)

describe('plumtree frames', () => {
  it('carry a payload, its channel and its hops', () => {
    const gossip = new Gossip(encodeGossip('/café/7', payload, 3))
    const idBytes = Uint8Array.from(createHash('sha256').update(payload).digest().subarray(0, 16))
    assert.deepEqual([gossip.channel, gossip.hops], ['/café/7', 3])
    assert.deepEqual(Uint8Array.from(gossip.payload), payload)
    assert.deepEqual(Uint8Array.from(Buffer.from(gossip.id, 'latin1')), idBytes)
  })

  it('carry announcements and grafts', () => {
    const { id } = new Gossip(encodeGossip('a', payload, 1))
    const items = [
      { id, hops: 0 },
      { id, hops: 300 }
    ]
    assert.deepEqual(decodeHave(encodeHave(items)), [items[0], { id, hops: 255 }])
    assert.equal(decodeGraft(encodeGraft(id)), id)
    assert.equal(decodeGraft(encodeGraft(undefined)), undefined)
  })

  it('are rejected if they violate a limit', () => {
    const malformed = { code: 'ERR_MALFORMED' }
    assert.throws(() => new Gossip(encodeGossip('a', payload.subarray(0, 0), 1)), malformed, 'no payload')
    assert.throws(() => new Gossip(encodeGossip('a', payload, 0)), malformed, 'no hop')
    assert.throws(() => new Gossip(Uint8Array.of(1, 200, 1)), malformed, 'a name longer than the frame')
    assert.throws(() => encodeGossip('x'.repeat(256), payload, 1), { code: 'ERR_LIMIT' })
    assert.throws(() => decodeHave(new Uint8Array(0)), malformed)
    assert.throws(() => decodeHave(new Uint8Array(18)), malformed)
    assert.throws(() => decodeHave(new Uint8Array(17 * (MAX_ANNOUNCEMENTS + 1))), malformed)
    assert.throws(() => decodeGraft(new Uint8Array(3)), malformed)
  })
})
