import assert from 'node:assert/strict'
import { linkHosts, text, WORD } from './fixtures.ts'

/** Host a has just heard from b, and the network between them is cut. */
async function cutOff(resumeTimeout = 60_000) {
  const { world, time, a, b } = await linkHosts(2, { resumeTimeout, failureTimeout: 5_000 })
  const { reconnections } = a.table
  const changes: string[] = []
  reconnections.onChange(({ state }) => changes.push(state))
  a.to(b).send(WORD, text('first'), true)
  await time.advance(100)
  world.cut('a', 'b')
  const stateAfter = async (ms: number) => {
    await time.advance(ms)
    return reconnections.stateOf(b.peer)
  }
  const hangUp = () => world.forgetConnections('a')
  const events = () => a.events.map(({ kind }) => kind)
  return { world, reconnections, peer: b.peer, changes, events, stateAfter, hangUp }
}

describe("a peer's state", () => {
  it('passes through every stage of an outage that does not end', async () => {
    const { changes, events, stateAfter, hangUp } = await cutOff()
    assert.deepEqual([await stateAfter(1_000), await stateAfter(2_000)], ['up', 'silent'])
    hangUp()
    const later = [await stateAfter(500), await stateAfter(2_000), await stateAfter(65_000)]
    assert.deepEqual(later, ['reconnecting', 'overdue', 'gone'])
    assert.deepEqual(changes, later)
    assert.deepEqual(events(), ['peer-reconnecting', 'peer-gone'])
  })

  it('returns from an outage with one change', async () => {
    const { world, changes, events, stateAfter, hangUp } = await cutOff()
    hangUp()
    assert.equal(await stateAfter(10_000), 'overdue')
    world.heal('a', 'b')
    await stateAfter(10_000)
    assert.deepEqual(changes, ['reconnecting', 'overdue', 'up'])
    assert.deepEqual(events(), ['peer-reconnecting', 'peer-reconnected'])
  })

  it('keeps the record of a dead member until that member has restarted', async () => {
    const { reconnections, peer, changes, stateAfter, hangUp } = await cutOff()
    const member = { peer, incarnation: 1, name: 'b', region: undefined, zone: undefined }
    hangUp()
    reconnections.memberMissing(member, true)
    assert.deepEqual([await stateAfter(10), reconnections.departed()], ['overdue', [member]])
    reconnections.memberUp({ ...member, incarnation: 2 })
    assert.deepEqual([changes.at(-1), reconnections.stateOf(peer), reconnections.departed()], ['gone', 'up', []])
  })

  it('stays up if resumption is off', async () => {
    const { changes, stateAfter, hangUp } = await cutOff(0)
    assert.equal(await stateAfter(3_000), 'up')
    hangUp()
    assert.deepEqual([await stateAfter(10_000), changes], ['up', []])
  })
})
