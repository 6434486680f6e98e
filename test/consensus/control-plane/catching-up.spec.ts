import assert from 'node:assert/strict'
import type { VoterReport } from '../../../protocols/consensus/messages.ts'
import { Cluster } from '../../../scripts/simulate/scenarios/control-plane/cluster.ts'
import { CatchUpGate, SEARCH_MS, shortfallWithout } from '../../../src/consensus/core/control-plane/voter-rule.ts'
import { markRestored } from '../../../src/consensus/replica/store/restore-marker.ts'
import type { StopSafety } from '../../../src/index.ts'
import { offline } from './offline.ts'

const THREE = { controlPlane: { expect: 3 } }

type Given = VoterReport['state'] | Partial<VoterReport>

/** The reports of the voters a, b and c. */
function reports(...given: Given[]): Map<string, VoterReport> {
  const base = { state: 'following', commit: 10, applied: 10, voters: ['a', 'b', 'c'], outgoing: [] } as const
  return new Map(given.map((one, i) => ['abc'[i]!, { ...base, ...(typeof one === 'string' ? { state: one } : one) }]))
}

function lagOfFirst(given: Given[], uptime = SEARCH_MS, gate = new CatchUpGate(false)): string | undefined {
  const all = reports(...given)
  return gate.staysOpen(all.get('a')!) ? undefined : gate.lag(all.get('a')!, all, uptime)
}

async function allReady(cluster: Cluster): Promise<void> {
  for (const label of cluster.nodes.keys()) {
    for (let polls = 0; (await cluster.readiness(label)) !== 'ready'; polls++) {
      assert.ok(polls < 300, await cluster.readiness(label))
      await cluster.advance(100)
    }
  }
}

async function formed(): Promise<Cluster> {
  const cluster = new Cluster()
  for (const label of 'abc') await cluster.start(label, THREE)
  await cluster.note('first')
  await allReady(cluster)
  return cluster
}

function safeToStop(cluster: Cluster, label: string): Promise<StopSafety> {
  return cluster.run(cluster.nodes.get(label)!.node.safeToStop())
}

describe('the rule for voters', () => {
  it('makes a voter wait while the others have or can elect a leader', () => {
    for (const own of ['unopened', 'leaderless', 'restored', 'copying', 'failed'] as const) {
      for (const other of ['following', 'leaderless', 'silent'] as const)
        assert.equal(lagOfFirst([own, other, other]), own)
    }
    assert.equal(lagOfFirst(['leaderless', 'leaderless', 'absent']), 'leaderless')
  })

  it('lets a voter be ready without a majority after a search, unless it has lost its data', () => {
    assert.equal(lagOfFirst(['leaderless', 'absent', 'absent'], 0), 'leaderless')
    assert.equal(lagOfFirst(['leaderless', 'absent', 'absent']), undefined)
    assert.equal(lagOfFirst(['leaderless', 'empty', 'empty']), undefined)
    assert.equal(lagOfFirst(['restored', 'restored', 'absent']), undefined)
    assert.equal(lagOfFirst(['failed', 'failed', 'failed']), undefined)
    assert.equal(lagOfFirst(['empty', 'leaderless', 'absent']), 'empty')
  })

  it('keeps the first target in a busy group, and takes a new one after a fall far behind', () => {
    const gate = new CatchUpGate(false)
    const lag = (own: Given, commit: number) => lagOfFirst([own, { commit }, 'following'], SEARCH_MS, gate)
    assert.equal(lag({ applied: 10 }, 20), 'behind')
    assert.equal(lag({ applied: 20 }, 30), undefined)
    assert.equal(lag('leaderless', 30), undefined)
    assert.equal(lag({ applied: 20, commit: 5_000 }, 5_000), 'behind')
  })

  it("uses the leader's commit index as the voter has heard it, if the others do not answer", () => {
    assert.equal(lagOfFirst([{ commit: 20 }, 'silent', 'silent']), 'behind')
    assert.equal(lagOfFirst(['following', 'silent', 'silent']), undefined)
  })

  it('lets a voter stop only if the others that have caught up are a majority of each list', () => {
    assert.equal(shortfallWithout('a', reports('failed', 'following', 'following'), 10), undefined)
    for (const third of ['silent', 'stopping', 'copying', { applied: 9 }] as const)
      assert.equal(shortfallWithout('a', reports('following', 'following', third), 10)?.remaining, 1)
    const joint = { voters: ['b', 'c'], outgoing: ['a', 'b'] }
    assert.equal(shortfallWithout('a', reports(joint, joint, joint), 10)?.voters, 2)
    const removed = { voters: ['b'] }
    assert.equal(shortfallWithout('a', reports('leaderless', removed), 10), undefined)
  })
})

describe('a voter', () => {
  it('says what it waits for, and no other voter may stop meanwhile [slow]', async () => {
    await using cluster = await formed()
    assert.deepEqual(await safeToStop(cluster, 'b'), { safe: true, reasons: [] })
    cluster.wipe('a')
    assert.equal((await safeToStop(cluster, 'b')).safe, false)
    const a = await cluster.start('a', { ...THREE, complete: false })
    await cluster.advance(10_000)
    assert.equal(await cluster.readiness('a'), 'catching-up: in "notes", this node is copying payloads')
    assert.deepEqual((await safeToStop(cluster, 'b')).reasons, [
      `Without this node, "notes" has 1 of 3 voters that have caught up, which is no majority. ${a.peer} is copying payloads.`
    ])
    assert.equal((await safeToStop(cluster, 'a')).safe, true)
    a.complete = true
    await allReady(cluster)
    a.readiness.stopping()
    assert.match((await safeToStop(cluster, 'b')).reasons[0]!, /is stopping/)
  })

  it('stays ready if the majority is lost before its first probe [slow]', async () => {
    await using cluster = new Cluster()
    for (const label of 'abc') await cluster.start(label, THREE)
    await cluster.note('first')
    await cluster.advance(2_000)
    for (const label of 'ab') cluster.world.cut(label, 'c')
    await cluster.advance(2_500)
    assert.equal(await cluster.readiness('c'), 'ready')
  })

  it('that returns with a new identity is ready once it has replaced its predecessor in every group [slow]', async () => {
    await using cluster = await formed()
    const old = cluster.nodes.get('a')!.peer
    cluster.world.crash('a', { silent: true })
    cluster.nodes.delete('a')
    const { peer } = await cluster.start('a2', THREE)
    for (let polls = 0; polls < 30; polls++) {
      assert.notEqual(await cluster.readiness('a2'), 'ready')
      await cluster.advance(300)
    }
    assert.match(await cluster.readiness('a2'), /stands by until a missing voter returns or is replaced/)
    const group = cluster.nodes.get('b')!.node.consensusGroups()[0]!
    await cluster.run(group.changeVoters(group.status().voters.map((voter) => (voter === old ? peer : voter))))
    await allReady(cluster)
    assert.equal((await safeToStop(cluster, 'b')).safe, true)
  })

  it('becomes ready after a restart once the other voters are found dead [slow]', async () => {
    await using cluster = await formed()
    await cluster.start('client', { disk: false })
    await cluster.advance(1_000)
    for (const label of 'abc') cluster.crash(label)
    await cluster.start('c', THREE)
    await cluster.advance(15_000)
    assert.equal(await cluster.readiness('c'), 'ready')
  })

  it('does not hold back a standby or a client [slow]', async () => {
    await using cluster = await formed()
    await cluster.start('standby', THREE)
    await cluster.start('client', { disk: false })
    await allReady(cluster)
    await cluster.stop('a')
    await cluster.stop('b')
    for (const label of ['standby', 'client']) {
      assert.equal(await cluster.readiness(label), 'ready')
      assert.equal((await safeToStop(cluster, label)).safe, true)
    }
  })

  it('becomes ready when all voters have moved to new volumes, one after the other [slow]', async () => {
    await using cluster = await formed()
    for (const label of 'abc') cluster.crash(label)
    for (const label of 'abc') {
      await offline(cluster, label, ({ marks }) => markRestored(marks))
      await cluster.start(label, THREE)
      await allReady(cluster)
    }
    await cluster.note('second')
  })

  it("becomes ready if the other voters cannot hold the control plane's further groups [slow]", async () => {
    await using cluster = new Cluster()
    const controlPlane = { voters: await Promise.all([...'abc'].map((label) => cluster.peerOf(label))) }
    for (const label of 'abc') await cluster.start(label, { controlPlane, disk: label === 'a' })
    await allReady(cluster)
  })

  it('waits for the groups that its program opens before it is first ready', async () => {
    await using cluster = new Cluster()
    const { node, peer } = await cluster.start('a')
    await cluster.run(node.consensus('early', { voters: [peer] }))
    assert.equal(await cluster.readiness('a'), 'catching-up: in "early", this node knows no leader')
    await allReady(cluster)
    await cluster.run(node.consensus('late', { voters: [peer] }))
    assert.equal(await cluster.readiness('a'), 'ready')
    assert.equal((await safeToStop(cluster, 'a')).reasons.length, 2)
  })
})
