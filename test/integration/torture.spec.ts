import assert from 'node:assert/strict'
import { Torture, type TortureOptions } from '../../scripts/torture/torture.ts'

/** `npm run torture` runs longer. */
const SHORT = { messages: 2_000, kills: 3 }

async function torture(options: Pick<TortureOptions, 'guarantee' | 'faults'>): Promise<{ twice: number[] }> {
  await using both = await Torture.begin({ ...SHORT, ...options })
  const { acknowledged, lost, twice, kills } = await both.run()
  assert.ok(acknowledged >= SHORT.messages, `${acknowledged} acknowledged`)
  assert.ok(kills.sender > 0 && kills.receiver > 0)
  assert.deepEqual(lost, [])
  return { twice }
}

describe('a sender and receiver that are killed repeatedly [slow]', () => {
  it('lose no acknowledged at-least-once message', async () => {
    await torture({ guarantee: 'at-least-once' })
  })

  it('apply nothing twice despite lost unsynced writes and failed syncs', async () => {
    const { twice } = await torture({ guarantee: 'exactly-once', faults: { syncFailure: 0.02 } })
    assert.deepEqual(twice, [])
  })
})
