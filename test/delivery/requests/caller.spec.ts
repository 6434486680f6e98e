import assert from 'node:assert/strict'
import { settlementOf, withMesh } from '../../agent/fixtures.ts'

const ASK = { type: 'ask', timeout: 100 } as const

/** The failing agent is on node 0, and its caller on node 0 or 1. */
for (const [where, caller] of [
  ['on the same node', 0],
  ['on another node', 1]
] as const) {
  describe(`a call to a target ${where} whose circuit has opened`, () => {
    it('acts as the probe that closes the circuit after the cool-down', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        let well = false
        const handle = { ask: () => (well ? 'well' : new Promise(() => {})) }
        await mesh.run(mesh.nodes[0]!.agent('patient', { handle }))
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        for (let i = 0; i < 5; i++) {
          await assert.rejects(mesh.run(agent.request('patient', i, ASK)), { code: 'ERR_TIMEOUT' })
        }
        await assert.rejects(mesh.run(agent.request('patient', 0, ASK)), { code: 'ERR_CIRCUIT_OPEN' })
        well = true
        await mesh.advance(1_000)
        assert.equal((await mesh.run(agent.request('patient', 0, ASK))).data, 'well')
        assert.equal((await mesh.run(agent.request('patient', 0, ASK))).data, 'well')
      })
    })

    it('frees its probe slot if nothing can be sent', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        let well = false
        const handle = { ask: () => (well ? 'well' : new Promise(() => {})) }
        await mesh.run(mesh.nodes[0]!.agent('patient', { handle }))
        const agent = await mesh.run(mesh.nodes[caller]!.agent('caller'))
        const ill = Array.from({ length: 5 }, (_, i) => settlementOf(agent.request('patient', i, ASK)))
        await mesh.advance(200)
        assert.ok(ill.every(({ code }) => code === 'ERR_TIMEOUT'))
        well = true
        await mesh.advance(1_000)
        await assert.rejects(mesh.run(agent.request('patient', () => {}, ASK)), { code: 'ERR_UNREPRESENTABLE' })
        assert.equal((await mesh.run(agent.request('patient', 0, ASK))).data, 'well')
      })
    })
  })
}

describe('a stream whose host is gone', () => {
  const near = { region: 'eu', zone: 'a' }

  for (const [when, begun, parts] of [
    ['before it left', false, ['far', 'far']],
    ['when some of it was read', true, ['near']]
  ] as const) {
    it(`${when}: ${begun ? 'fails, because no other instance can resume it' : 'comes from another instance'}`, async () => {
      await withMesh({ nodes: [near, near, { region: 'us' }] }, async (mesh) => {
        const watch = (host: string) =>
          async function* () {
            yield host
            await mesh.sleep(100)
            yield host
          }
        await mesh.run(mesh.nodes[1]!.agent('worker', { handle: { watch: watch('near') } }))
        await mesh.run(mesh.nodes[2]!.agent('worker', { handle: { watch: watch('far') } }))
        const agent = await mesh.run(mesh.nodes[0]!.agent('caller'))
        const read: unknown[] = []
        const stream = async (): Promise<void> => {
          const options = { type: 'watch', idempotent: begun }
          for await (const { data } of agent.stream('worker', undefined, options)) read.push(data)
        }
        if (!begun) mesh.crash(1)
        const fate = settlementOf(stream())
        await mesh.advance(50)
        if (begun) mesh.crash(1)
        await mesh.advance(1_000)
        assert.deepEqual(read, parts)
        assert.equal(fate.code, begun ? 'ERR_LINK_CLOSED' : undefined)
      })
    })
  }
})

describe('calls that time out after their target has recovered', () => {
  it('do not reopen its circuit', async () => {
    await withMesh({ nodes: 2 }, async (mesh) => {
      let well = false
      const handle = { ask: () => (well ? 'well' : new Promise(() => {})) }
      await mesh.run(mesh.nodes[0]!.agent('patient', { handle }))
      const agent = await mesh.run(mesh.nodes[1]!.agent('caller'))
      const ask = () => settlementOf(agent.request('patient', 0, { type: 'ask', timeout: 5_000 }))
      // Its circuit opens after 5.2 s, and is not probed within half a second.
      for (let i = 0; i < 112; i++) {
        ask()
        await mesh.advance(50)
      }
      well = true
      await mesh.advance(1_000)
      const fates = []
      for (let i = 0; i < 120; i++) {
        fates.push(ask())
        await mesh.advance(50)
      }
      assert.deepEqual(new Set(fates.map(({ status, code }) => code ?? status)), new Set(['fulfilled']))
    })
  })
})
