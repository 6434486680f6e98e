import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { CallChannel } from '../../src/consensus/paged/call-channel.ts'
import { Replica } from '../../src/consensus/replica/replica.ts'
import { jobsMesh, REPLICATED } from './kit.ts'

/** The calls, commits and quorum reads of one job on a pool that has run such a job before. */
async function costOf() {
  await using kit = await jobsMesh()
  let outcome: PromiseWithResolvers<number>
  await kit.mesh.nodes[4]!.agent('worker', { handle: { work: () => outcome.promise } })
  const run = async () => {
    outcome = Promise.withResolvers()
    const { id } = await kit.front.send('worker', 1, REPLICATED)
    const result = kit.jobs.result('worker', id)
    // The poll reaches the leader before the outcome.
    await kit.mesh.advance(3)
    outcome.resolve(7)
    return result
  }
  await run()
  await kit.mesh.advance(3_000)
  const calls = mock.method(CallChannel.prototype, 'call').mock
  const [commits, reads] = (['propose', 'readIndex'] as const).map((name) => mock.method(Replica.prototype, name).mock)
  const result = await run()
  const ops = calls.calls.map(({ arguments: [, { op }] }) => op).sort()
  return { result, ops, commits: commits!.callCount(), reads: reads!.callCount() }
}

describe('a lone job', () => {
  afterEach(() => mock.reset())

  it('takes three calls, two commits and no quorum read from send() to its result', async () => {
    assert.deepEqual(await costOf(), { result: 7, ops: ['poll', 'report', 'submit'], commits: 2, reads: 0 })
  })

  it('has no result at a leader that is cut off, even just after its success', async () => {
    await using kit = await jobsMesh()
    await kit.mesh.nodes[4]!.agent('worker', { handle: { work: () => 7 } })
    const leader = await kit.leader()
    const { id } = await kit.front.send('worker', 1, REPLICATED)
    assert.equal(await kit.jobs.result('worker', id), 7)
    kit.mesh.partition(
      [leader, 3],
      [0, 1, 2, 4].filter((i) => i !== leader)
    )
    await assert.rejects(kit.jobs.result('worker', id, { timeout: 2_000 }), { code: 'ERR_NO_QUORUM' })
  })

  it('has an earlier success confirmed by a quorum, because its id may have been reused', async () => {
    await using kit = await jobsMesh()
    await kit.mesh.nodes[4]!.agent('worker', { handle: { work: () => 7 } })
    const { id } = await kit.front.send('worker', 1, REPLICATED)
    await kit.mesh.advance(3_000)
    const reads = mock.method(Replica.prototype, 'readIndex').mock
    assert.equal(await kit.jobs.result('worker', id), 7)
    assert.equal(reads.callCount(), 1)
  })

  it('does not wait behind the first polls for many unfinished jobs', async () => {
    await using kit = await jobsMesh()
    const { id } = await kit.front.send('worker', 1, REPLICATED)
    const calls = mock.method(CallChannel.prototype, 'call').mock
    for (let i = 0; i < 300; i++) kit.jobs.result('worker', id).catch(() => {})
    const from = kit.mesh.now
    await kit.jobs.get('worker', id)
    assert.ok(kit.mesh.now - from < 20)
    assert.equal(calls.calls.filter(({ arguments: [, { mayHold }] }) => mayHold).length, 256)
  })

  it('names its state when a short wait for its result times out', async () => {
    await using kit = await jobsMesh()
    const { id } = await kit.front.send('worker', 1, REPLICATED)
    await assert.rejects(kit.jobs.result('worker', id, { timeout: 18 }), /is still waiting after 18 ms/)
  })
})
