import assert from 'node:assert/strict'
import { Cluster } from '../../scripts/simulate/scenarios/control-plane/cluster.ts'

describe('an acknowledgement that arrives after its attempt has timed out', () => {
  it('saves the retry', async () => {
    await using cluster = new Cluster({ latency: [0, 0] })
    const options = { disk: false, limits: { failureTimeout: 60_000, resumeTimeout: 0 } }
    const [near, far] = [await cluster.start('near', options), await cluster.start('far', options)]
    let runs = 0
    await cluster.run(far.node.agent('server', { receive: { put: () => void runs++ } }))
    const client = await cluster.run(near.node.agent('client'))
    await cluster.run(client.send('server', 1, { type: 'put' }))
    cluster.world.pause('far')
    const sent = client.send('server', 2, { type: 'put' })
    const awaitsRetry = () => [...near.services.delivery.waitingItems()].some(([, , reason]) => reason === 'delay')
    for (let ms = 0; ms < 10_000 && !awaitsRetry(); ms++) await cluster.advance(1)
    assert.ok(awaitsRetry())
    cluster.world.resume('far')
    await cluster.run(sent)
    await cluster.advance(10_000)
    assert.equal(runs, 2)
  })
})
