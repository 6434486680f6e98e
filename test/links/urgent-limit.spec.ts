import assert from 'node:assert/strict'
import { LinkSender } from '../../src/links/flow/sender.ts'
import type { SenderLink, SenderOwner } from '../../src/links/flow/sender-port.ts'

const REFUSAL = new Uint8Array(100)

/** Queues refusals that the peer does not read, and returns how many fit before the link is reset. */
function refusalsUntilReset(peakGrowth: number): number {
  let isReset = false
  const owner = {
    clock: { monotonic: () => 0 },
    iteration: { schedule: () => {} },
    limits: { queueBytes: 2 ** 23 }
  } as unknown as SenderOwner
  const link = { handler: {}, peakGrowth, abort: () => (isReset = true) } as unknown as SenderLink
  const sender = new LinkSender(owner, link)
  let count = 0
  for (; !isReset; count++) sender.sendUrgent(0x13, REFUSAL)
  return count
}

describe('the limit on unsent acknowledgements', () => {
  it('allows a refusal for every message of a grown window', () => {
    assert.ok(refusalsUntilReset(0) < 16_384)
    assert.ok(refusalsUntilReset(32_768 - 4_096) > 32_768)
  })
})
