import assert from 'node:assert/strict'
import { createMesh } from '../../src/testing/index.ts'

for (const [place, host] of Object.entries({ 'on its own node': 0, 'on another node': 1 })) {
  describe(`the error of a pipeline stage ${place}`, () => {
    async function failureOf(name: string) {
      await using mesh = await createMesh({ nodes: [{ logger: false }, { logger: false }] })
      const worker = await mesh.nodes[host]!.agent('worker', { receive: { note: () => {} } })
      worker.handle('split', async function* () {
        yield 1
      })
      worker.handle('relay', ({ data }) => worker.request('worker', null, { type: data }))
      const fail = async (stage: string, item: unknown) => {
        await using pipeline = await mesh.nodes[0]!.pipeline('p', { stages: [{ name: stage, agent: 'worker' }] })
        return await mesh.run(pipeline.send(item).catch((error) => error))
      }
      return { own: await fail(name, null), nested: await fail('relay', name) }
    }

    const cases = [
      ['splitt', 'ERR_NO_HANDLER', /Set the stage's "name" to one of "split", "relay"\.$/, /Pass "type"/],
      ['note', 'ERR_NO_HANDLER', /`receive` handler for it, but a stage needs a `handle` handler\.$/, /use send\(\)/],
      [
        'split',
        'ERR_UNSUPPORTED',
        /with a stream\. A stage must return one value, such as an array\.$/,
        /Use stream\(\)/
      ]
    ] as const
    for (const [name, code, forStage, forRequest] of cases) {
      it(`says how to correct the stage "${name}", and keeps the advice for a handler's own request`, async () => {
        const { own, nested } = await failureOf(name)
        assert.deepEqual([own.code, own.cause.code], ['ERR_PIPELINE', code])
        assert.match(own.message, forStage)
        assert.match(nested.message, forRequest)
      })
    }
  })
}
