import assert from 'node:assert/strict'
import { createNode } from '../../src/index.ts'
import { plainNode } from '../kit/plain-http.ts'
import { until } from '../kit/until.ts'

describe('two HTTP callers behind one gateway', () => {
  it('take turns at a handler whose queue one of them has filled', async () => {
    const mailbox = { messages: 24, highWatermark: 12, lowWatermark: 4 }
    await using host = await createNode({ limits: { mailbox } })
    const tokens = { heavy: 'heavy-sixteen-letters', light: 'light-sixteen-letters' }
    const started: unknown[] = []
    const gate = Promise.withResolvers<void>()
    const worker = await host.agent('worker', { handle: { ping: () => 'pong' } })
    const work = ({ data }: { data: unknown }): Promise<number> => gate.promise.then(() => started.push(data))
    worker.handle('work', work, { concurrency: 1, maxDuration: 60_000 })
    await using gateway = await plainNode({ tokens }, { bootstrap: host.multiaddrs })
    const call = async (caller: keyof typeof tokens, type = 'work'): Promise<number> =>
      (
        await gateway.post(`/agents/worker/requests?type=${type}`, caller, {
          authorization: `Bearer ${tokens[caller]}`
        })
      ).status
    await until('the worker', async () => (await call('light', 'ping')) === 200)

    const heavy = Array.from({ length: 26 }, () => call('heavy'))
    assert.notEqual(await Promise.race(heavy), 200)
    // The reserve has room for one of them, so the first answer shows that both have arrived.
    const light = [call('light'), call('light')]
    await Promise.race(light)
    gate.resolve()
    assert.ok((await Promise.all(light)).includes(200))
    assert.equal((await Promise.all(heavy)).filter((status) => status === 200).length, 25)
    assert.ok(started.indexOf('light') <= 2)
  })
})
