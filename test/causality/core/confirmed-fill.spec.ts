import assert from 'node:assert/strict'
import { DestinationKind } from '../../../protocols/causality/constants.ts'
import { CausalSender } from '../../../src/causality/core/causal-sender.ts'
import { fillFor } from '../../../src/causality/core/fills.ts'

describe('a receiver that has forgotten a sender', () => {
  it('is told not to wait for messages that it has confirmed', () => {
    const sending = new CausalSender('sender', 1)
    const target = sending.destination(DestinationKind.host, 'receiver')
    sending.settle(sending.sentUntilSettled(target, 0), true)
    sending.sentUntilSettled(target, 0)
    assert.deepEqual(fillFor(target, 0, 1, sending.last), { runs: [0, 1], coming: false })
    assert.deepEqual(fillFor(target, 0, 2, sending.last), { runs: [0, 1], coming: true })
  })

  it('is told not to wait for messages that went elsewhere before its first', () => {
    const sending = new CausalSender('sender', 1)
    const target = sending.destination(DestinationKind.host, 'receiver')
    sending.sent(sending.destination(DestinationKind.host, 'other'), 0)
    sending.sent(target, 0)
    assert.deepEqual(fillFor(target, 0, 1, sending.last), { runs: [0, 1], coming: false })
    assert.deepEqual(fillFor(target, 0, 2, sending.last), { runs: [0, 1], coming: true })
  })
})
