import assert from 'node:assert/strict'
import type { OrderingGroups } from '../../../src/consensus/total-order/types.ts'
import { SequencerClient } from '../../../src/delivery/sender/sends/sequencer-client.ts'
import type { Draft } from '../../../src/messaging/outgoing/message-builder.ts'

const attributes = { source: 'me', routing: { target: 'ledger' }, guarantee: { group: 'bank' } }
const template = { group: 'bank', attributes, timeout: 1_000 }

describe('a total-order number', () => {
  it('marks earlier numbers as settled if the group had forgotten the sequence', async () => {
    const results: unknown[] = [{ first: 8 }, 9, { first: 20 }]
    const groups = { withClient: async () => ({ value: results.shift() }) }
    const places = new SequencerClient(groups as unknown as OrderingGroups, () => 'nonce')
    const drafts = ['a', 'b'].map((idText) => ({ idText, attributes, extra: { key: 'k' } }) as unknown as Draft)
    for (const draft of drafts) {
      await places.take({ template, draft, voids: 0 } as never)
      places.attachProgress(draft)
    }
    assert.deepEqual(
      drafts.map(({ extra }) => [extra!.sequence, extra!.settled]),
      [
        [8, 7],
        [9, 7]
      ]
    )
    const number = await places.forAll(template as never, 'c', 'k', 1_000)
    const copy = { attributes, extra: { key: 'k', series: 'all', sequence: number } } as unknown as Draft
    places.attachProgress(copy)
    assert.deepEqual([copy.extra!.sequence, copy.extra!.settled], [20, 19])
  })
})
