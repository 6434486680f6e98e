import assert from 'node:assert/strict'
import { RPC } from '@libp2p/gossipsub/message'
import { weightOf } from '../../src/network/patches/gossip-guard.ts'

const control = { ihave: [], iwant: [], graft: [], prune: [], idontwant: [] }
const weigh = (rpc: Partial<RPC>): number => weightOf(RPC.encode({ subscriptions: [], messages: [], ...rpc }))

describe('the weight of a gossipsub RPC', () => {
  it('counts messages by number and control data by size', () => {
    const message = { topic: 'ticks', data: new Uint8Array(100_000) }
    const messageIDs = Array.from({ length: 5_000 }, () => new Uint8Array(16))
    assert.equal(weigh({}), 1)
    assert.equal(weigh({ messages: [message, message] }), 3)
    assert.equal(weigh({ control: { ...control, idontwant: [{ messageIDs: messageIDs.slice(0, 1) }] } }), 1)
    assert.equal(
      weigh({ messages: [message], control: { ...control, ihave: [{ topicID: 'ticks', messageIDs }] } }),
      353
    )
  })

  it('depends on its size if it is malformed', () => {
    assert.equal(weightOf(new Uint8Array(2_560).fill(0xff)), 11)
    // An oversized length prefix must not lower the weight.
    assert(weightOf(Uint8Array.of(0x12, 0xff, 0xff, 0x7f, 0, 0)) >= 1)
  })
})
