import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { createNode, type Node, type NodeOptions } from '../../src/index.ts'
import { loadIdentity } from '../../src/network/crypto/identity.ts'
import { recordingLogger } from '../kit/logger.ts'
import { restartableNodes } from '../kit/restartable-nodes.ts'
import { until } from '../kit/until.ts'

describe("a relay's limits [slow]", () => {
  const { settle } = restartableNodes()
  const start = async (options: NodeOptions): Promise<Node> =>
    settle(await createNode({ logger: false, ...options }), [])

  /** Two nodes behind one relay. With `reservations`, a third has taken the only place, so they need a detour. */
  async function behind(relay: NonNullable<NodeOptions['relay']>, limits: NodeOptions['limits'] = {}) {
    const options = { listen: [], bootstrap: (await start({ relay })).multiaddrs, limits }
    if (relay.reservations !== undefined) {
      const first = await start({ ...options, relay: { server: false } })
      await until('the first reservation', () => first.multiaddrs.length > 0)
    }
    const { logger, entries } = recordingLogger()
    const [client, server] = [await start(options), await start({ ...options, logger })]
    await server.agent('worker', {
      handle: { bytes: ({ data }) => randomBytes(data), wait: (_, { signal }) => sleep(30_000, 0, { signal }) }
    })
    const caller = await client.agent('caller')
    const ask = (type: string, data = 0) => caller.request('worker', data, { type, timeout: 30_000 })
    await until('the worker', () => client.agents('worker').length > 0)
    if (relay.peers === undefined) await until('a path', () => ask('bytes').then(Boolean, () => false))
    return { ask, warnings: () => entries('relay-limit').map(({ message }) => message) }
  }

  for (const [path, full] of [
    ['circuit', {}],
    ['detour', { reservations: 1 }]
  ] as const) {
    it(`are named when a ${path} has carried too many bytes`, async () => {
      const { ask } = await behind({ ...full, connectionBytes: 200_000 }, { resumeTimeout: 0 })
      await assert.rejects(ask('bytes', 1e6), {
        code: 'ERR_LINK_CLOSED',
        message: /200000 bytes.*relay\.connectionBytes/
      })
    })

    it(`are named when a ${path} has lasted too long`, async () => {
      const { ask } = await behind({ ...full, connectionTime: 3_000 }, { resumeTimeout: 0 })
      await assert.rejects(ask('wait'), { code: 'ERR_LINK_CLOSED', message: /3000 ms.*relay\.connectionTime/ })
    })
  }

  it('are logged once while a call continues across connections', async () => {
    const { ask, warnings } = await behind({ connectionBytes: 200_000 })
    assert.equal((await ask('bytes', 600_000)).data.length, 600_000)
    assert.equal(warnings().length, 1)
    assert.match(warnings()[0]!, /relay\.connectionBytes/)
  })

  it('are logged by a host that gets no reservation', async () => {
    const { warnings } = await behind({ reservations: 1 })
    await until('the warning', () => /this node.*relay\.reservations/.test(warnings().join()), 20_000)
  })

  it('are named to a host that is not listed, and to its caller', async () => {
    const { ask, warnings } = await behind({ peers: [(await loadIdentity()).peer] })
    await until('the warning', () => /this node.*relay\.peers/.test(warnings().join()), 20_000)
    await until(
      'the error',
      () =>
        ask('bytes').then(
          () => false,
          ({ message }) => /relay\.peers/.test(message)
        ),
      20_000
    )
  })
})
