import assert from 'node:assert/strict'
import { createNode, type Node } from '../../src/index.ts'
import { freePort } from '../kit/free-port.ts'
import { hostProcess } from '../kit/host-process.ts'
import { record } from '../kit/record.ts'
import { until } from '../kit/until.ts'
import { share } from './scripts.ts'

type Scripts = typeof import('./scripts.ts')

const script = new URL('./scripts.ts', import.meta.url)

/** Waits for `count` single tokens and returns the seconds that this took. */
async function timeTokens(node: Node, id: string, count: number): Promise<number> {
  const start = performance.now()
  for (let i = 0; i < count; i++) await node.rateLimits.acquire(id, 1, { wait: true, timeout: 30_000 })
  return (performance.now() - start) / 1_000
}

describe('rate limits shared between processes', () => {
  it('keep serving the survivor of a kill at its share, past a request that the share cannot cover', async () => {
    await using node = await createNode()
    await using host = await hostProcess<Scripts>(script, { bootstrap: node.multiaddrs.map(String) })
    const events = record(node.events())
    const limits = { tiny: { capacity: 1, refillRate: 10 }, wide: { capacity: 10, refillRate: 10 } }
    await Promise.all([share(node, limits), host.call('share', limits)])
    await timeTokens(node, 'tiny', 2)
    await host.kill()
    await events.first(({ kind }) => kind === 'peer-left')
    const large = node.rateLimits.acquire('wide', 10, { wait: true })
    const removed = assert.rejects(large, { code: 'ERR_NO_SUCH_BUCKET' })
    await timeTokens(node, 'wide', 3)
    await events.first((event) => event.kind === 'rate-limit-stalled' && event.id === 'wide' && event.most === 5)
    const seconds = await timeTokens(node, 'tiny', 11)
    assert.ok(seconds >= 1.95, `11 tokens in ${seconds} s exceed half of the rate`)
    node.rateLimits.remove('wide')
    await removed
  })

  it("keep each key's quota when the owner is killed, and when its successor stops", async () => {
    const limits = { daily: { capacity: 30, refillRate: 30 / 86_400 } }
    const remaining = async (node: Node, key: string, tokens = 1): Promise<number> =>
      (await node.rateLimits.acquire('daily', tokens, { key })).remaining
    await using seed = await createNode()
    await using host = await hostProcess<Scripts>(script, { bootstrap: seed.multiaddrs.map(String) })
    await using old = await createNode({ bootstrap: seed.multiaddrs })
    await host.call('share', limits)
    await share(old, limits)
    assert.equal(await remaining(old, 'ada', 12), 18)
    await host.kill()
    assert.deepEqual([await remaining(old, 'ada'), await remaining(old, 'bob')], [8, 14])
    // A node that never knew the killed one as a participant inherits its reservation.
    await until('the seed to drop the killed node', () => seed.peers().length === 1)
    await share(seed, limits)
    await old.stop()
    assert.deepEqual([await remaining(seed, 'ada', 30), await remaining(seed, 'bob', 30)], [8, 14])
    await assert.rejects(seed.stop(), { code: 'ERR_ABANDONED', details: { rateLimitKeys: 2 } })
  })

  it('keep a used-up quota when the seed restarts without a disk', async () => {
    const limits = { daily: { capacity: 30, refillRate: 30 / 86_400 } }
    const listen = [`/ip4/127.0.0.1/tcp/${await freePort()}`]
    await using seed = await createNode({ listen })
    await using other = await createNode({ bootstrap: listen })
    await Promise.all([share(seed, limits), share(other, limits)])
    assert.equal((await seed.rateLimits.acquire('daily', 30)).granted, true)
    await seed.stop()
    await using restarted = await createNode({ listen })
    await share(restarted, limits)
    assert.equal((await restarted.rateLimits.acquire('daily')).granted, false)
    await restarted.stop()
    await assert.rejects(other.stop(), { code: 'ERR_ABANDONED', details: { rateLimitKeys: 1 } })
  })

  it('apply the lower quota until its node has stopped [slow]', async () => {
    await using node = await createNode()
    await using lower = await createNode({ bootstrap: node.multiaddrs })
    await lower.ready()
    await share(node, { api: { capacity: 100, refillRate: 100 } })
    await share(lower, { api: { capacity: 1, refillRate: 5 } })
    const large = node.rateLimits.acquire('api', 100, { wait: true, timeout: 60_000 })
    const seconds = await timeTokens(node, 'api', 11)
    assert.ok(seconds >= 1.75, `11 tokens in ${seconds} s exceed the lower quota`)
    await lower.stop()
    assert.equal((await large).granted, true)
  })
})
