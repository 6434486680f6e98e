import assert from 'node:assert/strict'
import { FairQueue, Lane } from '../../../src/base/core/flow/fair-queue.ts'
import type { Node, Rule } from '../../../src/index.ts'
import { collect, REPLICATED } from '../kit.ts'
import { limitsMesh, WORKER } from './kit.ts'

describe('the tenants of replicated jobs', () => {
  for (const [title, workers, keyed] of [
    ['a sole worker', 1, false],
    ['a pool', 2, false],
    ['a pool and keys', 2, true]
  ] as const) {
    it(`give a newcomer one of the next slots, with ${title}`, async () => {
      await using kit = await limitsMesh({ voters: 1, workers, concurrency: 2, ms: 1_000 })
      await Promise.all(
        Array.from({ length: 2_500 }, (_, i) => kit.send({ tenant: 'big', key: keyed ? `${i}` : undefined }))
      )
      await kit.mesh.advance(1_500)
      const before = kit.starts.length
      await kit.result((await kit.send({ tenant: 'small' })).id)
      assert.ok(kit.starts.findIndex(({ tenant }) => tenant === 'small') - before <= 4)
    })
  }

  it('share by weight, keep their own order, and use all slots', async () => {
    await using kit = await limitsMesh({ voters: 1, workers: 1, concurrency: 20 })
    await kit.jobs.limit({ ...WORKER, tenant: 'gold' }, { weight: 3 })
    await kit.jobs.pause('worker')
    const ids = new Map()
    for (const tenant of ['gold', 'basic', undefined])
      ids.set(
        tenant,
        (await kit.sendMany(150, { tenant })).map(({ id }) => id)
      )
    await kit.jobs.resume('worker')
    await kit.succeeded(450)
    for (const [tenant, share] of [
      ['gold', 120],
      ['basic', 40],
      [undefined, 40]
    ] as const) {
      const own = ({ tenant: name }): boolean => name === tenant
      assert.ok(Math.abs(kit.starts.slice(0, 200).filter(own).length - share) <= 5)
      assert.deepEqual(
        kit.starts.filter(own).map(({ id }) => id),
        ids.get(tenant)
      )
    }
    assert.ok(kit.starts.at(-1)!.at - kit.starts[0]!.at < (1.2 * 450 * 200) / 20)
  })

  it('are inherited by children, shown, and selected by a filter', async () => {
    await using kit = await limitsMesh({
      work: async ({ isChild }, ctx) => {
        if (isChild) return kit.delay(1_000)
        const child = (name: string, options) =>
          ctx.child(name, 'worker', { isChild: true }, { type: 'work', ...options })
        await Promise.all([child('same', {}), child('other', { tenant: 'b' })])
      }
    })
    await kit.send({ tenant: 'a' })
    await kit.mesh.advance(500)
    assert.deepEqual((await kit.jobs.counts())[0]!.tenants, [
      { tenant: 'a', running: 2, waiting: 0 },
      { tenant: 'b', running: 1, waiting: 0 }
    ])
    assert.deepEqual(
      (await collect(kit.jobs.list({ tenant: 'a' }))).map(({ tenant }) => tenant),
      ['a', 'a']
    )
    await kit.jobs.schedule('tick', {
      ...WORKER,
      cron: '0 0 1 1 *',
      type: 'work',
      data: {},
      tenant: 'c',
      budget: { usd: 1 }
    })
    const { tenant, budget } = await kit.get((await kit.jobs.runSchedule('tick')).id)
    assert.deepEqual([tenant, budget], ['c', { usd: 1 }])
  })

  it('gain their owner nothing under access rules, where limits need admin', async () => {
    await using kit = await limitsMesh({ workers: 2, concurrency: 1 })
    const [greedy, modest, admin] = kit.mesh.nodes.slice(3) as [Node, Node, Node]
    const allow = (action: Rule['action'], { peerId }: Node, to: string): Rule => ({
      effect: 'allow',
      action,
      from: String(peerId),
      to
    })
    const rules = kit.mesh.nodes.slice(0, 3).map((voter) => allow('vote', voter, 'control-plane'))
    rules.push(allow('send', greedy, 'worker'), allow('send', modest, 'worker'), allow('admin', admin, 'worker'))
    rules.push(allow('host', modest, 'worker'), allow('host', admin, 'worker'))
    for (const node of kit.mesh.nodes) node.authority.use(rules)
    await assert.rejects(greedy.jobs.limit(WORKER, { concurrency: 9 }), { code: 'ERR_FORBIDDEN' })
    await assert.rejects(admin.jobs.limit({ resource: 'tokens' }, { rate: 9 }), { code: 'ERR_FORBIDDEN' })
    assert.equal(await admin.jobs.limit(WORKER, { concurrency: 9 }), true)
    assert.deepEqual([(await greedy.jobs.limits()).length, (await admin.jobs.limits()).length], [0, 1])
    await admin.jobs.pause('worker')
    const other = await modest.agent('other')
    await Promise.all(Array.from({ length: 60 }, (_, i) => kit.send({ tenant: `invented-${i}` })))
    const sendOther = (options?) =>
      other.send('worker', { tenant: 'one' }, { ...REPLICATED, tenant: 'one', ...options })
    const own = await sendOther({ key: 'k' })
    await Promise.all(Array.from({ length: 19 }, () => sendOther()))
    await kit.send({ tenant: 'one', key: 'k', onKey: 'restart' }, { tenant: 'intruder' })
    assert.equal((await modest.jobs.get('worker', own.id))!.state, 'waiting')
    await admin.jobs.resume('worker')
    await kit.until(() => kit.starts.length >= 30)
    assert.ok(kit.starts.slice(0, 30).filter(({ tenant }) => tenant === 'one').length >= 14)
  })

  it('find room in a backlog that one of them has filled, and leave room for other agents', async () => {
    await using kit = await limitsMesh({ workers: 0, limits: { jobBacklog: 80 } })
    const stored = async (sends: Promise<unknown>[]) =>
      (await Promise.allSettled(sends)).filter(({ value }) => value).length
    assert.equal(await stored(Array.from({ length: 100 }, () => kit.send({ tenant: 'big' }))), 80)
    assert.equal(await stored(Array.from({ length: 100 }, (_, i) => kit.send({ tenant: `${i}` }))), 9)
    assert.equal((await kit.front.send('other', null, REPLICATED)).status, 'stored')
  })

  it('do not starve beside an endless stream of newcomers', () => {
    const queue = new FairQueue()
    const join = (tenant: string): void => queue.activate(queue.add(new Lane('', tenant)), 1)
    join('old')
    let served = 0
    for (let i = 0; i < 1_000; i++) {
      if (queue.size < 4) join(`new-${i}`)
      const lane = queue.first!
      queue.charge(lane, 1)
      if (lane.tenant === 'old') served++
      else queue.delete(lane)
    }
    assert.ok(served >= 150, `${served}`)
  })
})
