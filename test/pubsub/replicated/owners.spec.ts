import assert from 'node:assert/strict'
import { join } from 'node:path'
import { createNode, type Node, type SubscribeOptions } from '../../../src/index.ts'
import { issueRoles } from '../../kit/roles.ts'
import { NAMED, range, read, SHARED, sorted, topicsMesh } from './kit.ts'

const WORKERS = { queue: 'workers', pattern: 'orders.>' }
const AUDIT = { agent: 'reader', name: 'audit', pattern: 'orders.>' }
const FORBIDDEN = { code: 'ERR_FORBIDDEN', message: /belongs to another owner/ }
/** The nodes after the voters. */
const [SHOP, BILLING, REPLICA, ANALYTICS, ADMIN] = [3, 4, 5, 6, 7]
const NAMES = ['voter', 'voter', 'voter', 'shop', 'billing', 'billing', 'analytics', 'ops']

const allow = (action: 'host' | 'publish' | 'subscribe' | 'admin' | 'vote', from: string, to: string) =>
  ({ effect: 'allow', action, from, to }) as const
const RULES = [
  allow('vote', 'voter', '*'),
  allow('publish', 'shop', 'orders.>'),
  ...['billing', 'analytics'].map((name) => allow('subscribe', name, 'orders.>')),
  allow('admin', 'ops', 'control-plane')
]

/** A simulated mesh has no certificates, so each node has a bound name. */
async function teams(hasRules = true) {
  const kit = await topicsMesh({ others: 4, limits: { maxRetries: 0 } })
  const { nodes } = kit.mesh
  const node = (i: number): Node => nodes[i]!
  const bind = (i: number, name: string) => allow('host', String(node(i).peerId), name)
  const useRules = (...more: typeof RULES): void => {
    for (const one of nodes) one.authority.use([...RULES, ...NAMES.map((name, i) => bind(i, name)), ...more])
  }
  if (hasRules) useRules()
  const agents = await Promise.all(NAMES.map((name, i) => (i > SHOP ? node(i).agent(name) : undefined)))
  const subscribe = async (i: number, options: SubscribeOptions, handle?: () => unknown, pattern = 'orders.>') => {
    const subscription = agents[i]!.subscribe(pattern, options)
    await subscription.ready
    return read(subscription, handle)
  }
  const listed = async (i: number) => (await Array.fromAsync(node(i).positions.list())).length
  const letters = (i: number) => Array.fromAsync(node(i).deadLetters.list())
  return { ...kit, node, bind, useRules, subscribe, listed, letters }
}

describe('the owner of a replicated position', () => {
  it('alone joins, lists, declares and deletes it, on any of its nodes and under any leader', async () => {
    await using kit = await teams()
    await (await kit.subscribe(BILLING, SHARED)).subscription.close()
    await kit.publish(range(0, 5))
    kit.mesh.crash(await kit.leader())
    const { positions } = kit.node(ANALYTICS)
    await assert.rejects(kit.subscribe(ANALYTICS, SHARED), FORBIDDEN)
    await assert.rejects(positions.declare(WORKERS), FORBIDDEN)
    await assert.rejects(positions.delete(WORKERS), FORBIDDEN)
    assert.deepEqual(await Promise.all([ANALYTICS, REPLICA, ADMIN].map(kit.listed)), [0, 1, 1])
    assert.ok(kit.kinds('forbidden').some(({ peer }) => peer === String(kit.node(ANALYTICS).peerId)))
    const { got, subscription } = await kit.subscribe(REPLICA, SHARED)
    await kit.until(() => got.length === 5)
    await subscription.unsubscribe()
    assert.equal(await kit.listed(ADMIN), 0)
  })

  it('is a role, also if every node may host every name [slow]', async () => {
    await using issuer = await issueRoles(
      [...new Set(NAMES)],
      [...RULES, allow('host', '*', '*'), allow('publish', '*', 'orders.>')]
    )
    const own = { dataDir: join(issuer.path, 'data'), controlPlane: { expect: 1 } }
    await using voter = await createNode({ ...issuer.as('voter'), ...own, logger: false })
    for (const role of ['billing', 'analytics', 'billing']) {
      await using node = await createNode({ ...issuer.as(role), bootstrap: voter.multiaddrs, logger: false })
      const agent = await node.agent('reader')
      await node.positions.declare(WORKERS)
      if (role === 'analytics') await assert.rejects(node.positions.delete(WORKERS), FORBIDDEN)
      for (const options of [SHARED, NAMED]) {
        const { ready } = agent.subscribe('orders.>', options)
        await (role === 'billing' ? ready : assert.rejects(ready, FORBIDDEN))
      }
      if (role === 'analytics') await assert.rejects(node.positions.delete(AUDIT), FORBIDDEN)
    }
  })

  it('shares no schedule with the roles to which its name is bound [slow]', async () => {
    const rights = ['billing', 'analytics'].flatMap((role) => [
      allow('host', role, 'auditors'),
      allow('send', role, `${role}.>`)
    ])
    await using issuer = await issueRoles([...new Set(NAMES)], [...RULES, ...rights])
    const own = { dataDir: join(issuer.path, 'data'), controlPlane: { expect: 1 } }
    await using voter = await createNode({ ...issuer.as('voter'), ...own, logger: false })
    for (const role of ['billing', 'analytics', 'billing']) {
      await using node = await createNode({ ...issuer.as(role), bootstrap: voter.multiaddrs, logger: false })
      const declared = node.jobs.schedule('payroll', { cron: '@yearly', agent: `${role}.worker` })
      if (role === 'billing') assert.equal((await declared).owner, 'billing')
      else await assert.rejects(declared, FORBIDDEN)
    }
  })

  it('is the first member of a group that a publisher has declared', async () => {
    await using kit = await teams()
    await kit.node(SHOP).positions.declare(WORKERS)
    await assert.rejects(kit.node(ANALYTICS).positions.delete(WORKERS), FORBIDDEN)
    const billing = await kit.subscribe(BILLING, SHARED)
    assert.equal((await kit.node(SHOP).positions.declare(WORKERS)).created, false)
    await assert.rejects(kit.subscribe(ANALYTICS, { queue: 'workers' }), FORBIDDEN)
    await kit.publish(range(0, 20))
    await kit.until(() => billing.got.length === 20)
  })

  it('does not keep other owners from using its name for another pattern, and loses nothing to them', async () => {
    await using kit = await teams()
    const own = [await kit.subscribe(BILLING, SHARED), await kit.subscribe(REPLICA, SHARED, undefined, 'orders.eu')]
    const other = { ...WORKERS, pattern: 'orders.*' }
    assert.equal((await kit.node(ANALYTICS).positions.declare(other)).created, true)
    const foreign = await kit.subscribe(ANALYTICS, SHARED, undefined, other.pattern)
    await kit.publish(range(0, 20))
    await kit.mesh.advance(1_000)
    assert.deepEqual([sorted(own.flatMap(({ got }) => got)), sorted(foreign.got)], [range(0, 20), range(0, 20)])
  })

  it('shares a group with the roles to which its name is bound', async () => {
    await using kit = await teams()
    kit.useRules(kit.bind(ANALYTICS, 'workers'))
    await (await kit.subscribe(BILLING, SHARED)).subscription.close()
    await kit.publish([0])
    const { got } = await kit.subscribe(ANALYTICS, SHARED)
    await kit.until(() => got.length === 1)
  })

  it('is missing if the group is older than the rules, and then no role deletes it under another', async () => {
    await using kit = await teams(false)
    const { subscription } = await kit.subscribe(BILLING, SHARED)
    kit.useRules()
    await subscription.close()
    await (await kit.subscribe(ANALYTICS, SHARED)).subscription.unsubscribe()
    await assert.rejects(kit.node(ANALYTICS).positions.delete(WORKERS), FORBIDDEN)
    await kit.publish(range(0, 20))
    const readers = [await kit.subscribe(REPLICA, SHARED), await kit.subscribe(ANALYTICS, SHARED)]
    await kit.until(() => readers.flatMap(({ got }) => got).length === 20)
    assert.deepEqual(sorted(readers.flatMap(({ got }) => got as number[])), range(0, 20))
  })

  it('keeps its dead letters from other roles, also after the group is deleted', async () => {
    await using kit = await teams()
    const { subscription } = await kit.subscribe(BILLING, SHARED, () => assert.fail('broken'))
    await kit.publish([0, 1])
    await kit.until(async () => (await kit.letters(REPLICA)).length === 2)
    await subscription.unsubscribe()
    await kit.subscribe(ANALYTICS, SHARED)
    const [first, second] = (await kit.letters(ADMIN)).map(({ id }) => id) as [string, string]
    assert.deepEqual(await kit.letters(ANALYTICS), [])
    for (const settle of ['replay', 'drop'] as const)
      await assert.rejects(kit.node(ANALYTICS).deadLetters[settle](first), { code: 'ERR_NO_SUCH_LETTER' })
    await assert.rejects(kit.node(REPLICA).deadLetters.replay(first), { code: 'ERR_NO_RESPONDERS' })
    await kit.node(REPLICA).deadLetters.drop(first)
    await kit.node(ADMIN).deadLetters.drop(second)
  })
})
