import assert from 'node:assert/strict'
import { z } from 'zod'
import { defineAgent } from '../../src/index.ts'
import { jobsMesh } from './kit.ts'

describe('the typed client of a contract', () => {
  it('submits a replicated job, whose result another node reads by id', async () => {
    await using kit = await jobsMesh()
    const { mesh, front } = kit
    const contract = defineAgent({
      name: 'worker',
      requests: { submit: { input: z.string(), output: z.number() }, result: { output: z.string() } }
    })
    const client = front.client(contract)
    const { id, status } = await client.submit.submit('four')
    assert.equal(status, 'stored')
    const invalid = await client.submit.submit(4 as never)
    const worker = await mesh.nodes[4]!.agent(contract, {
      handle: { submit: ({ data }) => data.length, result: () => 'a reply' }
    })
    assert.equal(await worker.client(contract).submit.result(id), 4)
    assert.equal(await client.result(), 'a reply')
    await assert.rejects(client.submit.result(invalid.id), { code: 'ERR_VALIDATION' })
    await assert.rejects(client.result.result(id), { code: 'ERR_NO_JOB', message: /has the type "submit"/ })
  })
})
