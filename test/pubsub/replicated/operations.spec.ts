import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { Cluster, type ClusterNode } from '../../../scripts/simulate/scenarios/control-plane/cluster.ts'
import type { Companion } from '../../../src/consensus/companion-types.ts'
import { ControlPlane } from '../../../src/consensus/control-plane/control-plane.ts'
import { planRecovery } from '../../../src/consensus/replica/recovery-plan.ts'
import type { Agent } from '../../../src/index.ts'
import { offline } from '../../consensus/control-plane/offline.ts'
import { NAMED, REPLICATED, read, SHARED, topicsMesh } from './kit.ts'

const VOTER = { controlPlane: { expect: 3, replaceAfter: 2_000 } }
const PATIENT = { ...REPLICATED, timeout: 60_000 }

/** Runs an agent on a new node without a disk, and stops that node gracefully. */
async function visit(cluster: Cluster, label: string, use: (agent: Agent) => Promise<void>): Promise<void> {
  const { node } = await cluster.start(label, { disk: false })
  await use(await cluster.run(node.agent('shop')))
  await cluster.stop(label)
}

/** Publishes `value`, and returns what a named subscription and a queue group read up to it. */
async function exchange(cluster: Cluster, value: number): Promise<unknown[][]> {
  let got: unknown[][] = []
  await visit(cluster, `reader-${value}`, async (agent) => {
    await cluster.run(agent.publish('other', 0, PATIENT))
    const readers = [NAMED, SHARED].map((options) => read(agent.subscribe('orders', options)))
    await cluster.run(Promise.all(readers.map(({ subscription }) => subscription.ready)))
    await cluster.run(agent.publish('orders', value, PATIENT))
    got = readers.map((reader) => reader.got)
    await cluster.until('both have read it', () => got.every((values) => values.includes(value)))
    await cluster.run(Promise.all(readers.map(({ subscription }) => subscription.close())))
    assert.deepEqual(
      readers.flatMap(({ errors }) => errors),
      []
    )
  })
  return got
}

/** Voters a, b and c. Both positions are after publication 0, and publication 1 is unread. */
async function prepared(): Promise<Cluster> {
  const cluster = new Cluster()
  for (const label of 'abc') await cluster.start(label, VOTER)
  await exchange(cluster, 0)
  await visit(cluster, 'publisher', async (agent) => void (await cluster.run(agent.publish('orders', 1, PATIENT))))
  await cluster.advance(500)
  return cluster
}

async function assertResumes(cluster: Cluster): Promise<void> {
  const expected = [1, 2]
  assert.deepEqual(await exchange(cluster, 2), [expected, expected])
}

async function recover(cluster: Cluster, label: string): Promise<void> {
  const peer = await cluster.peerOf(label)
  await offline(cluster, label, async ({ store, marks }) =>
    (await planRecovery(store, marks, 'control-plane', peer)).confirm()
  )
}

/** Starts a voter that holds jobs and knows nothing of topics, so that its folder has no replica of them. */
async function startWithoutTopics(cluster: Cluster, label: string): Promise<ClusterNode> {
  const { addCompanion } = ControlPlane.prototype
  const absent = { members: () => [], admits: () => false, unavailable: () => assert.fail(), onChange: () => {} }
  const patch = mock.method(ControlPlane.prototype, 'addCompanion', function (this: ControlPlane, one: Companion) {
    return one.name === 'topics' ? absent : addCompanion.call(this, one)
  })
  return cluster.start(label, VOTER).finally(() => patch.mock.restore())
}

describe('replicated publications and positions [slow]', () => {
  it('survive the replacement of every voter', async () => {
    await using cluster = await prepared()
    for (const [dead, standby] of ['ad', 'be', 'cf']) {
      const { node, peer } = await cluster.start(standby!, VOTER)
      cluster.crash(dead!)
      const joined = () => node.controlPlane().groups.filter(({ voters }) => voters.includes(peer))
      await cluster.until('every group follows', () => joined().length === 3)
    }
    await assertResumes(cluster)
  })

  it('survive a recovery from one survivor', async () => {
    await using cluster = await prepared()
    for (const label of 'abc') cluster.crash(label)
    await recover(cluster, 'a')
    await cluster.start('a', VOTER)
    await assertResumes(cluster)
  })

  it('start empty after a recovery from a voter that never held them', async () => {
    await using cluster = new Cluster()
    await startWithoutTopics(cluster, 'a')
    for (const label of 'bc') await cluster.start(label, VOTER)
    await exchange(cluster, 0)
    for (const label of 'abc') cluster.crash(label)
    await recover(cluster, 'a')
    await cluster.start('a', VOTER)
    assert.deepEqual(await exchange(cluster, 2), [[2], [2]])
  })

  it('survive a restore of all voters, and a position does not skip the first new publication', async () => {
    await using kit = await topicsMesh()
    const { mesh } = kit
    const onDisk = { durable: true, name: 'ledger' }
    await (await kit.subscribe(4, NAMED)).subscription.close()
    const ahead = await kit.subscribe(4, onDisk)
    await kit.publish([0])
    await mesh.advance(500)
    const backups = [0, 1, 2].map((i) => mesh.snapshot(i))
    await kit.publish(['lost'])
    await kit.until(() => ahead.got.length === 2)
    for (const i of [0, 1, 2]) mesh.restore(i, backups[i]!)
    for (const i of [0, 1, 2]) await mesh.restart(i)
    await kit.until(() => ahead.errors.length > 0)
    await ahead.subscription.close()
    await kit.publish([1])
    const [named, resumed] = [await kit.subscribe(4, NAMED), await kit.subscribe(4, onDisk)]
    await kit.until(() => named.got.length === 2 && resumed.got.length > 0, 10_000)
    assert.deepEqual([named.got, resumed.got, ahead.errors[0]!.code], [[0, 1], [1], 'ERR_GAP'])
  })
})
