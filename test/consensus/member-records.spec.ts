import assert from 'node:assert/strict'
import { decodeCommand } from '../../src/consensus/core/state/command.ts'
import { MemberRegistry } from '../../src/consensus/core/state/member-registry.ts'
import { MemberRecords } from '../../src/consensus/member-records.ts'
import { VirtualTime } from '../../src/testing/time.ts'
import { privateEntries } from '../kit/private-entries.ts'

describe('the member records of a leader', () => {
  it('cost reads in proportion to the changes, and not to the mesh', async () => {
    const time = new VirtualTime()
    const registry = new MemberRegistry()
    const memberOf = (peer: string) => ({ state: 'alive', record: { peer, name: peer }, entries: new Map() })
    const view = new Map(Array.from({ length: 500 }, (_, i) => [`worker-${i}`, memberOf(`worker-${i}`)]))
    let notify = (_event: object): void => {}
    let index = 0
    let reads = 0
    const replica = {
      onChange: () => () => {},
      follow: () => () => {},
      status: () => ({ role: 'leader' }),
      propose: async (command: Uint8Array) => registry.apply(decodeCommand(command).body, { index: ++index } as never),
      query(_part: string, question: unknown) {
        const answer = registry.query(question)
        reads += Array.isArray(answer) ? answer.length : 1
        return answer
      }
    }
    const membership = {
      self: { peer: 'leader', name: 'leader' },
      members: () => view.values(),
      member: (peer: string) => view.get(peer),
      subscribe: (listener: typeof notify) => (notify = listener)
    }
    new MemberRecords({ replica, membership, clock: time.clock() } as never)
    await time.advance(5_000)
    reads = 0
    const [left, joined] = [view.get('worker-0'), memberOf('newcomer')]
    view.delete('worker-0')
    notify({ kind: 'member-down', reason: 'dead', member: left })
    view.set('newcomer', joined)
    notify({ kind: 'member-up', member: joined })
    await time.advance(60_000)
    const recorded = registry.query({ members: true }) as [string][]
    assert.deepEqual(new Set(recorded.map(([peer]) => peer)), new Set(['leader', ...view.keys()]))
    assert.ok(reads < 10, `${reads} reads`)
  })
})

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
