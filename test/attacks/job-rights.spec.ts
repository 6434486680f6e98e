import assert from 'node:assert/strict'
import type { Message, Node, NodeOptions } from '../../src/index.ts'
import { ProtectionPolicy } from '../../src/security/core/policy.ts'
import { ProtectionGate } from '../../src/security/protection-gate.ts'
import { createMesh, type SimulatedNodeOptions } from '../../src/testing/index.ts'
import { collect, REPLICATED } from '../jobs/kit.ts'

type Rule = Exclude<NonNullable<NodeOptions['authority']>, string>[number]

const FORBIDDEN = { code: 'ERR_FORBIDDEN' }
const DAILY = { cron: '@daily', agent: 'worker', type: 'work' }
const allow = (action: Rule['action'], from: string | Node, to: string): Rule => ({
  effect: 'allow',
  action,
  from: typeof from === 'string' ? from : String(from.peerId),
  to
})

/** One voter. `shop` and `twin` share the name "shop", which may send to "worker". `options` are by node index. */
async function ruledMesh(options: Record<number, SimulatedNodeOptions> = {}) {
  const nodes = Array.from({ length: 5 }, (_, i) => options[i] ?? {})
  const mesh = await createMesh({ nodes, disks: true, controlPlane: { voters: [0] } })
  const [voter, worker, shop, twin, other] = mesh.nodes as [Node, Node, Node, Node, Node]
  const base = [allow('vote', voter, 'control-plane'), allow('host', worker, 'worker')]
  base.push(allow('host', shop, 'shop'), allow('host', twin, 'shop'))
  const use = (...more: Rule[]): void => {
    for (const node of mesh.nodes) node.authority.use([...base, allow('send', 'shop', 'worker'), ...more])
  }
  use()
  const front = await shop.agent('shop')
  return { mesh, voter, worker, shop, twin, other, front, base, use, [Symbol.asyncDispose]: () => mesh.stop() }
}

describe("attack: using another owner's replicated jobs [slow]", function () {
  this.timeout(120_000)

  it('refuses a submitter whose name is not bound to its node', async () => {
    await using kit = await ruledMesh()
    const impostor = await kit.other.agent('shop')
    await kit.mesh.advance(1_000)
    const before = kit.voter.counters().forbidden
    await assert.rejects(impostor.send('worker', 1, REPLICATED), FORBIDDEN)
    await assert.rejects(kit.other.jobs.schedule('s', DAILY), FORBIDDEN)
    assert.equal(kit.voter.counters().forbidden, before + 2)
  })

  it('shows and controls a job only for its owner and admins', async () => {
    await using kit = await ruledMesh()
    const { front, twin, other } = kit
    kit.use(allow('send', other, 'worker'))
    const stranger = await other.agent('shop')
    await front.send('worker', 'secret', { ...REPLICATED, id: 'a' })
    await stranger.send('worker', 'own', { ...REPLICATED, id: 'b' })
    const owners = async ({ jobs }: Node): Promise<string[]> => (await collect(jobs.list())).map(({ owner }) => owner)
    const waiting = async ({ jobs }: Node): Promise<number[]> => (await jobs.counts()).map(({ waiting }) => waiting)
    assert.deepEqual(
      [await owners(twin), await owners(other), await owners(kit.worker)],
      [['shop'], [String(other.peerId)], []]
    )
    assert.deepEqual([await waiting(twin), await waiting(other), await waiting(kit.worker)], [[1], [1], []])
    for (const call of ['get', 'result', 'cancel', 'retry'] as const)
      await assert.rejects(other.jobs[call]('worker', 'a'), FORBIDDEN)
    await assert.rejects(collect(other.jobs.watch('worker', 'a')), FORBIDDEN)
    const guess = (data: string): Promise<unknown> =>
      stranger.send('worker', data, { ...REPLICATED, id: 'a' }).catch(({ code, message }) => [code, message])
    assert.deepEqual(await guess('secret'), [
      'ERR_FORBIDDEN',
      'Agent "worker" has a job "a" of another owner. Use a new id.'
    ])
    assert.deepEqual(await guess('wrong'), await guess('secret'))
    const repeated = await (await twin.agent('shop')).send('worker', 'secret', { ...REPLICATED, id: 'a' })
    assert.equal(repeated.status, 'duplicate')
    kit.use(allow('admin', other, 'control-plane'))
    assert.deepEqual([await waiting(other), await other.jobs.cancel('worker', 'a')], [[2], true])
  })

  it('does not let a wildcard bind a name that looks like a peer ID', async () => {
    await using kit = await ruledMesh()
    const { other, twin } = kit
    kit.use(allow('send', '*', 'worker'), allow('host', other, '*'))
    await (await twin.agent('unbound')).send('worker', 1, { ...REPLICATED, id: 'a' })
    await assert.rejects(other.jobs.get('worker', 'a'), FORBIDDEN)
    await (await other.agent(String(twin.peerId))).send('worker', 1, { ...REPLICATED, id: 'b' })
    assert.equal((await other.jobs.get('worker', 'b'))!.owner, String(other.peerId))
  })

  it('shares a schedule among the nodes of its owner, and with no other', async () => {
    await using kit = await ruledMesh()
    const { shop, twin, other, worker } = kit
    kit.use(allow('send', other, 'worker'))
    const record = await shop.jobs.schedule('s', DAILY)
    assert.equal(record.owner, 'shop')
    assert.deepEqual(await twin.jobs.schedule('s', DAILY), record)
    for (const data of [undefined, 1]) await assert.rejects(other.jobs.schedule('s', { ...DAILY, data }), FORBIDDEN)
    await assert.rejects(other.jobs.unschedule('s'), FORBIDDEN)
    assert.deepEqual([await other.jobs.schedules(), await twin.jobs.schedules()], [[], [record]])
    const { promise, resolve } = Promise.withResolvers<string>()
    await worker.agent('worker', { receive: ({ source }) => resolve(source) })
    await twin.jobs.schedule('s', { ...DAILY, cron: '* * * * * *' })
    await kit.mesh.advance(2_000)
    assert.equal(await promise, `phoenix://${twin.peerId}/shop`)
  })

  it("judges each attempt by the worker's rules, after the submitter has gone", async () => {
    await using kit = await ruledMesh({ 2: { zone: 'eu' } })
    const { mesh, worker, twin, base } = kit
    await kit.front.send('worker', 1, { ...REPLICATED, id: 'a' })
    await kit.shop.stop()
    await mesh.advance(1_000)
    // The rights of the leader, which carries the job, do not count.
    worker.authority.use([
      ...base,
      allow('send', kit.voter, 'worker'),
      { ...allow('send', 'shop', 'worker'), zone: 'us' }
    ])
    await worker.agent('worker', { receive: () => 'done' })
    await assert.rejects(twin.jobs.result('worker', 'a'), FORBIDDEN)
    worker.authority.use([...base, { ...allow('send', 'shop', 'worker'), zone: 'eu' }])
    await twin.jobs.retry('worker', 'a')
    assert.equal(await twin.jobs.result('worker', 'a'), 'done')
  })

  it('needs the right to request for a handle handler', async () => {
    await using kit = await ruledMesh()
    const { front, shop } = kit
    await kit.worker.agent('worker', { handle: { work: () => 'answer' } })
    await front.send('worker', 1, { ...REPLICATED, id: 'a' })
    await assert.rejects(shop.jobs.result('worker', 'a'), FORBIDDEN)
    for (const node of kit.mesh.nodes) node.authority.use([...kit.base, allow('request', 'shop', 'worker')])
    await front.send('worker', 1, { ...REPLICATED, id: 'b' })
    assert.equal(await shop.jobs.result('worker', 'b'), 'answer')
  })

  it('balances a busy pool whose jobs belong to allowed and forbidden submitters', async () => {
    await using kit = await ruledMesh()
    const { mesh, front, shop, other, worker, twin } = kit
    kit.use(allow('host', twin, 'worker'))
    kit.voter.authority.use([...kit.voter.authority.rules, allow('send', other, 'worker')])
    const stranger = await other.agent('stranger')
    const ids = Array.from({ length: 12 }, (_, i) => String(i))
    for (const id of ids)
      await Promise.all([
        stranger.send('worker', 0, { ...REPLICATED, id: `x${id}` }),
        front.send('worker', 1, { ...REPLICATED, id })
      ])
    const work = (): Promise<string> => mesh.sleep(200).then(() => 'done')
    for (const node of [worker, twin]) await node.agent('worker', { receive: [work, { concurrency: 1 }] })
    for (const id of ids) {
      assert.equal(await shop.jobs.result('worker', id), 'done')
      await assert.rejects(other.jobs.result('worker', `x${id}`), FORBIDDEN)
    }
  })

  it("runs no job of a leader that lacks the right to vote in the worker's rules", async () => {
    await using kit = await ruledMesh()
    const { worker, shop } = kit
    let runs = 0
    worker.authority.use(worker.authority.rules.filter(({ action }) => action !== 'vote'))
    await worker.agent('worker', { receive: () => ++runs })
    await kit.front.send('worker', 1, { ...REPLICATED, id: 'a' })
    await kit.mesh.advance(2_000)
    assert.deepEqual([runs, worker.counters().forbidden > 0], [0, true])
    kit.use()
    assert.equal(await shop.jobs.result('worker', 'a'), 1)
  })

  it('refuses protection and delegation, and never runs a job without required protection', async () => {
    const policy = (to: string) => ({ security: { policy: [{ to, sign: true }] } })
    await using kit = await ruledMesh({ 0: policy('vault'), 1: policy('worker'), 2: policy('bank') })
    const { front, shop } = kit
    kit.use(allow('send', 'shop', '*'))
    for (const option of [{ sign: true }, { authenticate: true }, { encrypt: true }, { delegation: 'token' }])
      await assert.rejects(front.send('worker', 1, { ...REPLICATED, ...option }), { code: 'ERR_UNSUPPORTED' })
    for (const agent of ['bank', 'vault']) {
      await assert.rejects(front.send(agent, 1, REPLICATED), { code: 'ERR_UNTRUSTED' })
      await assert.rejects(shop.jobs.schedule('s', { ...DAILY, agent }), { code: 'ERR_UNTRUSTED' })
    }
    await kit.worker.agent('worker', { receive: () => 'ran' })
    await front.send('worker', 1, { ...REPLICATED, id: 'a' })
    await assert.rejects(shop.jobs.result('worker', 'a'), { code: 'ERR_UNTRUSTED' })
  })

  it('does not count a job as protected because its worker is also the leader', () => {
    const components = { self: 'self', policy: new ProtectionPolicy([{ sign: true }]), keyOf: () => 'key' }
    const gate = new ProtectionGate({
      ...components,
      counters: { unprotected: 0 },
      coalescer: { note: () => {} }
    } as never)
    const refusal = (guarantee: object): string | undefined => {
      const message = { source: 'phoenix://self/shop', type: 'work', guarantee } as Message
      return gate.refusal({ message, target: 'worker', peer: 'self' })?.code
    }
    assert.deepEqual([refusal({}), refusal({ job: { epoch: 1 } })], [undefined, 'ERR_UNTRUSTED'])
  })
})
