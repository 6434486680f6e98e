import assert from 'node:assert/strict'
import { MemberRecords } from '../../src/consensus/member-records.ts'
import { privateEntries } from '../kit/private-entries.ts'

describe('the member records of a follower', () => {
  it('keep nothing for members that have died', async () => {
    let notify = (_event: object): void => {}
    const replica = { onChange: () => {}, follow: () => {}, status: () => ({ role: 'follower' }) }
    const membership = { subscribe: (listener: typeof notify) => (notify = listener) }
    const records = new MemberRecords({ replica, membership } as never)
    const before = await privateEntries(records)
    for (let i = 0; i < 100; i++)
      notify({ kind: 'member-down', reason: 'dead', member: { record: { peer: `worker-${i}` } } })
    assert.equal(await privateEntries(records), before)
  })
})
