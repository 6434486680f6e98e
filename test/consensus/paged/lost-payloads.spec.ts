import assert from 'node:assert/strict'
import { CLIENT, Cluster, READERS, VOTERS } from '../../../scripts/simulate/scenarios/lost-payloads/cluster.ts'
import { SimulationRun } from '../../../scripts/simulate/simulation-run.ts'

const WAIT = { timeout: 60_000 }
const LOST = { code: 'ERR_STORAGE', message: /lost on every voter/ }

async function started() {
  const cluster = new Cluster(new SimulationRun('lost', 1), { group: 'jobs', hasDisk: (host) => host < CLIENT })
  for (const host of [...VOTERS, CLIENT]) await cluster.start(host)
  await cluster.healthy(VOTERS)
  /** Stops the voters after a snapshot. Those in `hosts` lose the pages of the item that `select` picks. */
  const lose = async (item: string, hosts = VOTERS, select = (keys: string[]) => keys) => {
    await cluster.call(Promise.all([cluster.submit('filler', 7_000), cluster.publish(7_000)]))
    await cluster.wait(500)
    await cluster.crash(...VOTERS)
    const keys = [...(await cluster.pagesOf(0))].flatMap(([key, items]) => (items.includes(item) ? key : []))
    keys.sort((a, b) => a.length - b.length || (a < b ? -1 : 1))
    for (const host of hosts) await cluster.deletePages(host, select(keys))
  }
  const start = async (hosts = VOTERS) => {
    for (const host of hosts) await cluster.start(host)
  }
  const call = cluster.call.bind(cluster)
  return { cluster, lose, start, call, jobs: cluster.node.jobs, [Symbol.asyncDispose]: () => cluster.stop() }
}

describe('a payload that every voter lacks', () => {
  it('fails its job, which frees its key and keeps its id', async () => {
    await using kit = await started()
    const { cluster, call, jobs } = kit
    const lost = await call(cluster.submit('late', 100, { key: 'k' }))
    const next = await call(cluster.submit('late', 100, { key: 'k' }))
    await kit.lose(lost)
    await kit.start()
    await cluster.work('late')
    await assert.rejects(call(jobs.result('late', lost, WAIT)), LOST)
    assert.equal(await call(jobs.result('late', next, WAIT)), `${next} done`)
    await assert.rejects(call(jobs.retry('late', lost, WAIT)), LOST)
    await cluster.resend('late', lost)
    const [listed] = (await cluster.list()).filter(({ state }) => state === 'failed')
    assert.match(listed!.id, /^unreadable-/)
    assert.equal((await call(jobs.get('late', listed!.id)))?.state, 'failed')
    assert.equal(await call(jobs.get('filler', listed!.id)), undefined)
    assert.deepEqual([await call(jobs.retryAll({})), await call(jobs.purge({ errorCode: 'ERR_STORAGE' }))], [0, 1])
    assert.equal(cluster.ran.length, 1)
  })

  it('lets a job that a worker holds finish [slow]', async () => {
    await using kit = await started()
    const { cluster, call, jobs } = kit
    const finish = Promise.withResolvers<string>()
    await call(cluster.node.agent('slow', { receive: () => finish.promise }))
    const id = await call(cluster.submit('slow', 100))
    await cluster.wait(2_000)
    await kit.lose(id, [0, 1], (keys) => keys.slice(0, 1))
    await kit.start([0, 1])
    await cluster.wait(8_000)
    finish.resolve('paid')
    assert.equal(await call(jobs.result('slow', id, WAIT)), 'paid')
  })

  it('takes only the result from a job that has succeeded [slow]', async () => {
    await using kit = await started()
    const { cluster, call, jobs } = kit
    await cluster.work('early')
    const id = await call(cluster.submit('early', 100))
    await call(jobs.result('early', id, WAIT))
    await kit.lose(id, VOTERS, (keys) => keys.slice(1))
    await kit.start()
    await cluster.healthy(VOTERS)
    await assert.rejects(call(jobs.result('early', id, WAIT)), LOST)
    assert.equal((await call(jobs.get('early', id)))?.state, 'succeeded')
  })

  it('gives subscriptions and queue groups one gap [slow]', async () => {
    await using kit = await started()
    const { cluster, call } = kit
    for (let i = 0; i < 3; i++) await call(cluster.publish(100))
    const lost = cluster.published[1]!
    await kit.lose(lost)
    await kit.start()
    for (const options of Object.values(READERS)) {
      const { items, gaps } = cluster.read(options)
      await cluster.until('read', async () => items.length === 3 && gaps.length > 0)
      assert.deepEqual([items, gaps], [cluster.published.filter((item) => item !== lost), ['lost']])
    }
  })

  it('can be retried once a former voter has brought it back [slow]', async () => {
    await using kit = await started()
    const { cluster, call, jobs } = kit
    const id = await call(cluster.submit('late', 100))
    await kit.lose(id, [0])
    await cluster.recover(0)
    await kit.start([0])
    await assert.rejects(call(jobs.result('late', id, WAIT)), LOST)
    await kit.start([1, 2])
    await cluster.setVoters(0, VOTERS)
    await cluster.wait(6_000)
    await cluster.work('late')
    assert.equal(await call(jobs.retry('late', id, WAIT)), true)
    assert.equal(await call(jobs.result('late', id, WAIT)), `${id} done`)
  })
})

describe('a payload that only an absent voter has', () => {
  it('keeps its job waiting, which can be listed and cancelled [slow]', async () => {
    await using kit = await started()
    const { cluster, call, jobs } = kit
    const ids = await call(Promise.all([1, 2, 3].map(() => cluster.submit('late', 100))))
    await kit.lose(ids[0]!, [0, 1])
    await kit.start([0, 1])
    await cluster.work('late')
    await cluster.wait(15_000)
    const listed = (await cluster.list()).filter(({ agent }) => agent === 'late')
    for (const { state, error } of listed) assert.deepEqual([state, error?.code], ['waiting', 'ERR_STORAGE'])
    assert.equal(await call(jobs.cancel('late', listed[0]!.id)), true)
    assert.equal(await call(jobs.cancel('late', ids[1]!)), true)
    await kit.start([2])
    assert.equal(await call(jobs.result('late', ids[0]!, WAIT)), `${ids[0]} done`)
    const states = (await cluster.list()).filter(({ agent }) => agent === 'late').map(({ id, state }) => [id, state])
    assert.deepEqual(states, [
      [ids[2], 'cancelled'],
      [ids[1], 'cancelled'],
      [ids[0], 'succeeded']
    ])
  })
})
