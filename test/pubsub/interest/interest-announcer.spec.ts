import assert from 'node:assert/strict'
import { MeshError } from '../../../protocols/errors.ts'
import type { Membership } from '../../../src/membership/types.ts'
import { InterestAnnouncer } from '../../../src/pubsub/interest/interest-announcer.ts'
import { VirtualTime } from '../../../src/testing/time.ts'

describe('a subscription announcement', () => {
  it('fails at the membership limit without affecting the others', async () => {
    const time = new VirtualTime()
    const told = new Map<string, unknown>()
    const membership = {
      set: (key: string, value: unknown) => {
        if (told.size >= 2 && !told.has(key)) throw new MeshError('ERR_LIMIT', 'no more room')
        return told.set(key, value).size
      },
      delete: (key: string) => told.delete(key) && told.size,
      announced: async () => {}
    } as unknown as Membership
    const { signal } = new AbortController()
    const announcer = new InterestAnnouncer(membership, time.clock(), signal)
    const add = (pattern: string) => announcer.add(pattern, false, signal)
    const added = Promise.allSettled(['a', 'b', 'c'].map(add))
    await time.advance(1)
    assert.deepEqual(
      (await added).map(({ status }) => status),
      ['fulfilled', 'fulfilled', 'rejected']
    )
    announcer.remove('a', false)
    await time.advance(1)
    await time.run(add('d'), 1_000)
    assert.equal(told.size, 2)
  })
})
