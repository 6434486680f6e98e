import assert from 'node:assert/strict'
import { pack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { decodeHyParView, encodeHyParView } from '../../../protocols/hyparview/codec.ts'
import { FRAME, MAX_PEERS, MAX_WALK } from '../../../protocols/hyparview/constants.ts'
import type { HyParViewMessage } from '../../../protocols/hyparview/messages.ts'

const messages: HyParViewMessage[] = [
  { kind: 'join' },
  { kind: 'forward-join', peer: 'newcomer', ttl: 6 },
  { kind: 'neighbour', room: 2, inherited: true },
  { kind: 'neighbour-reply', accepted: true, full: false },
  { kind: 'disconnect', alive: true, heir: 'heir' },
  { kind: 'disconnect', alive: false, heir: undefined },
  { kind: 'shuffle', path: ['origin', 'next'], ttl: 5, peers: ['a', 'b'] },
  { kind: 'shuffle-reply', path: ['origin'], alone: true, peers: [] }
]

describe('hyparview frames', () => {
  for (const message of messages) {
    it(`round-trip a ${message.kind} with its peer addresses`, () => {
      const learnt: string[] = []
      const { kind, body } = encodeHyParView(message, 'self', (peer) => [`/memory/${peer}`])
      const decoded = decodeHyParView(kind, body, (peer, addresses) => learnt.push(`${peer} ${addresses}`))
      assert.deepEqual(decoded, message)
      const named = { join: ['self'], 'forward-join': ['newcomer'], shuffle: ['a', 'b'] }[message.kind as string]
      const heir = message.kind === 'disconnect' && message.heir !== undefined ? ['heir'] : []
      assert.deepEqual(
        learnt,
        (named ?? heir).map((peer) => `${peer} /memory/${peer}`)
      )
    })
  }

  it('are rejected if they violate a limit or a type', () => {
    const refused = (kind: number, fields: unknown, code = 'ERR_MALFORMED') =>
      assert.throws(() => decodeHyParView(kind, pack(fields), () => {}), { code })
    refused(FRAME.join, [])
    refused(FRAME['forward-join'], [['', []], 1])
    refused(FRAME['forward-join'], [['peer', []], MAX_WALK + 1])
    refused(FRAME.neighbour, [-1, true])
    refused(FRAME.disconnect, [1, null])
    refused(FRAME.shuffle, [['a'], 1, Array.from({ length: MAX_PEERS + 1 }, () => ['a', []])])
    refused(FRAME['shuffle-reply'], [Array.from({ length: MAX_WALK + 1 }, () => 'a'), false, []])
    refused(0x20, [], 'ERR_PROTOCOL')
  })
})
