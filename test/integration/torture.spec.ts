import assert from 'node:assert/strict'
import { Torture, type TortureOptions } from '../../scripts/torture/torture.ts'

/** `npm run torture` runs longer. */
const SHORT = { messages: 2_000, kills: 3 }

async function torture(options: TortureOptions): Promise<{ twice: number[] }> {
  await using both = await Torture.begin(options)
  const { acknowledged, lost, twice, kills } = await both.run()
  assert.ok(acknowledged >= options.messages, `${acknowledged} acknowledged`)
  assert.ok(kills.sender > 0 && kills.receiver > 0)
  assert.deepEqual(lost, [])
  return { twice }
}

describe('a sender and receiver that are killed repeatedly', () => {
  it('apply each acknowledged message once across one kill of each', async () => {
    const { twice } = await torture({ messages: 600, kills: 2, guarantee: 'exactly-once', faults: {} })
    assert.deepEqual(twice, [])
  })

  it('lose no acknowledged at-least-once message [slow]', async () => {
    await torture({ ...SHORT, guarantee: 'at-least-once' })
  })

  it('apply nothing twice despite lost unsynced writes and failed syncs [slow]', async () => {
    const { twice } = await torture({ ...SHORT, guarantee: 'exactly-once', faults: { syncFailure: 0.02 } })
    assert.deepEqual(twice, [])
  })
})
