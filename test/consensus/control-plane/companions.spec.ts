import assert from 'node:assert/strict'
import { Cluster, type ClusterNode } from '../../../scripts/simulate/scenarios/control-plane/cluster.ts'
import { planRecovery } from '../../../src/consensus/replica/recovery-plan.ts'
import { markRestored } from '../../../src/consensus/replica/store/restore-marker.ts'
import { offline } from './offline.ts'

async function configured(cluster: Cluster, labels: string[]): Promise<{ controlPlane: { voters: string[] } }> {
  const options = { controlPlane: { voters: await Promise.all(labels.map((label) => cluster.peerOf(label))) } }
  for (const label of labels) await cluster.start(label, options)
  return options
}

function votersOf(node: ClusterNode | undefined): string[] {
  return node?.replica?.status().configuration.voters.toSorted() ?? []
}

describe('a companion group', () => {
  it('lives on the voters, and nodes with or without the setting find it and open nothing [slow]', async () => {
    await using cluster = new Cluster()
    const options = await configured(cluster, ['a', 'b', 'c'])
    const clients = [await cluster.start('listed', options), await cluster.start('plain', { disk: false })]
    await cluster.note('first')
    await cluster.advance(2_000)
    const { voters } = options.controlPlane
    for (const { locator, replica } of clients) {
      assert.deepEqual(locator.members().toSorted(), voters.toSorted())
      assert.deepEqual([locator.admits(voters[0]!), locator.admits(clients[0]!.peer)], [true, false])
      assert.equal(replica, undefined)
    }
    assert.deepEqual(clients[1]!.node.consensusGroups(), [])
    for (const label of ['a', 'b', 'c']) assert.deepEqual(cluster.nodes.get(label)!.notes.list, ['first'])
  })

  it('leaves its name free for a group of the program', async () => {
    await using cluster = new Cluster()
    const { controlPlane } = await configured(cluster, ['a'])
    await cluster.note('first')
    const { node, notes } = cluster.nodes.get('a')!
    const own = await cluster.run(node.consensus('notes', controlPlane))
    await cluster.run(own.propose('key', 1))
    assert.deepEqual(notes.list, ['first'])
  })

  it('is reported as restored while a voter lacks data', async () => {
    await using cluster = new Cluster()
    await configured(cluster, ['a'])
    await cluster.note('first')
    const a = cluster.nodes.get('a')!
    const recovery = () => a.node.controlPlane().groups.find(({ group }) => group === 'notes')!.recovery
    assert.equal(recovery(), undefined)
    a.complete = false
    assert.equal(recovery(), 'restored')
  })

  it('transfers its leadership when the leader stops [slow]', async () => {
    await using cluster = new Cluster()
    await configured(cluster, ['a', 'b', 'c'])
    await cluster.note('first')
    await cluster.stop(cluster.leader!.label)
    await cluster.until('a new leader, before any election timeout', () => cluster.leader !== undefined, 300)
    await cluster.note('second')
    assert.deepEqual(cluster.leader!.notes.list, ['first', 'second'])
  })

  it('is not held by voters without a disk, and says so [slow]', async () => {
    await using cluster = new Cluster()
    const controlPlane = { voters: await Promise.all([...'abc'].map((label) => cluster.peerOf(label))) }
    for (const label of 'abc') await cluster.start(label, { controlPlane, disk: label === 'a' })
    await cluster.advance(10_000)
    assert.deepEqual(Array.from(cluster.nodes.values(), votersOf), [[], [], []])
    const { code, message } = cluster.nodes.get('a')!.locator.unavailable()
    assert.equal(code, 'ERR_NO_CONSENSUS')
    assert.match(message, /Give every voter a dataDir/)
  })

  it('is recovered with the control plane, and takes its former voters back [slow]', async () => {
    await using cluster = new Cluster()
    const options = { controlPlane: { expect: 3 } }
    const peers: string[] = []
    for (const label of 'abc') peers.push((await cluster.start(label, options)).peer)
    await cluster.note('first')
    await cluster.advance(1_000)
    for (const label of 'abc') cluster.crash(label)
    await offline(cluster, 'a', async ({ store, marks }) =>
      (await planRecovery(store, marks, 'control-plane', peers[0]!)).confirm()
    )
    const a = await cluster.start('a', options)
    await cluster.note('second')
    const others = [await cluster.start('b', options), await cluster.start('c', options)]
    await cluster.advance(5_000)
    await cluster.run(a.node.consensusGroups()[0]!.changeVoters(peers, { timeout: 60_000 }))
    await cluster.until('all vote again', () => votersOf(cluster.leader).length === 3)
    for (const { notes } of others) assert.deepEqual(notes.list, ['first', 'second'])
  })

  it('continues after all voters are restored from backups [slow]', async () => {
    await using cluster = new Cluster()
    const options = { controlPlane: { expect: 3 } }
    for (const label of 'abc') await cluster.start(label, options)
    await cluster.note('first')
    for (const label of 'abc') cluster.crash(label)
    for (const label of 'abc') await offline(cluster, label, ({ marks }) => markRestored(marks))
    for (const label of 'abc') await cluster.start(label, options)
    await cluster.note('second')
    assert.deepEqual(cluster.leader!.notes.list, ['first', 'second'])
  })

  it('follows a single voter from node to node [slow]', async () => {
    await using cluster = new Cluster()
    const options = { controlPlane: { expect: 1 } }
    let voter = await cluster.start('a', options)
    await cluster.note('first')
    for (const label of 'bca') {
      const next = await cluster.start(label, options)
      await cluster.until(`${label} stands by`, () => voter.node.controlPlane().standbys.includes(next.peer))
      await cluster.run(voter.node.consensusGroups()[0]!.changeVoters([next.peer]))
      await cluster.until(`${label} leads`, () => cluster.leader === next && votersOf(next).length === 1)
      await cluster.note(label)
      cluster.wipe(voter.label)
      voter = next
    }
    assert.deepEqual(voter.notes.list, ['first', 'b', 'c', 'a'])
  })

  it('follows changeVoters, and drops no voter while the new one lacks data [slow]', async () => {
    await using cluster = new Cluster()
    const options = await configured(cluster, ['a', 'b', 'c'])
    await cluster.note('first')
    const d = await cluster.start('d', { ...options, complete: false })
    const { voters } = options.controlPlane
    const next = [...voters.slice(1), d.peer]
    await cluster.run(d.node.consensusGroups()[0]!.changeVoters(next))
    await cluster.until('the lag is reported', () => d.events.at(-1)?.phase === 'lagging')
    assert.equal(d.node.controlPlane().problem?.reason, 'lagging')
    assert.deepEqual(d.notes.list, ['first'])
    assert.deepEqual(votersOf(cluster.leader), voters.toSorted())
    d.complete = true
    await cluster.until('d votes', () => votersOf(cluster.leader).join() === next.toSorted().join())
    await cluster.until('a is not listed', () => d.locator.members().toSorted().join() === next.toSorted().join())
  })
})
