import assert from 'node:assert/strict'
import { createNode, MeshError } from '../../src/index.ts'

describe("the details of a handler's error", () => {
  it('reach local and remote callers if they were meant for them', async () => {
    const form = { data: { fields: ['city'], due: new Date(5), logo: Uint8Array.of(1) } }
    const errors: Record<string, Error> = {
      form: new MeshError('ERR_INPUT_REQUIRED', 'Fill this in', { details: form }),
      large: new MeshError('ERR_HANDLER', 'Large', { details: { text: 'x'.repeat(40_000) } }),
      unsendable: new MeshError('ERR_HANDLER', 'Odd', { details: { run: () => {} } }),
      internal: new MeshError('ERR_CONFIG', 'Internal', { details: { key: 'secret' } }),
      foreign: Object.assign(new Error('Foreign'), { details: { key: 'secret' } })
    }
    await using host = await createNode({ logger: false })
    await host.agent('desk', { handle: { ask: ({ data }) => Promise.reject(errors[data]) } })
    await using other = await createNode({ bootstrap: host.multiaddrs })
    await other.ready({ timeout: 60_000 })
    for (const node of [host, other]) {
      const caller = await node.agent('caller')
      const detailsOf = (name: string): Promise<MeshError['details']> =>
        caller.request('desk', name, { type: 'ask', timeout: 60_000 }).then(
          () => assert.fail('The request succeeded'),
          (error: MeshError) => error.details
        )
      assert.deepEqual(await detailsOf('form'), form)
      assert.match(String((await detailsOf('large'))?.omitted), /exceed/)
      assert.match(String((await detailsOf('unsendable'))?.omitted), /cannot carry/)
      assert.deepEqual([await detailsOf('internal'), await detailsOf('foreign')], [undefined, undefined])
    }
  })
})
