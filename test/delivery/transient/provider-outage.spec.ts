import assert from 'node:assert/strict'
import OpenAI from 'openai'
import { createNode, type NodeOptions } from '../../../src/index.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { until } from '../../kit/until.ts'
import { json, mockProvider } from './kit.ts'

describe('a job that calls the real openai client', () => {
  it('outlasts more 503s than it has retries', async () => {
    const busy = json(503, { error: { type: 'server_error', message: 'busy' } }, { 'retry-after-ms': '20' })
    const answer = json(200, { choices: [{ message: { content: 'Hi' } }] })
    await using provider = await mockProvider(...Array(5).fill(busy), answer)
    const client = new OpenAI({ baseURL: provider.url, apiKey: 'test', maxRetries: 0 })

    await using folder = await temporaryFolder()
    const options: NodeOptions = { listen: ['/ip4/127.0.0.1/tcp/0'], logger: false }
    await using voter = await createNode({ ...options, dataDir: folder.path, controlPlane: { expect: 1 } })
    await using worker = await createNode({ ...options, bootstrap: voter.multiaddrs })
    await worker.agent('writer', {
      receive: (_, ctx) =>
        ctx.step('ask', async () => {
          const { choices } = await client.chat.completions.create({ model: 'm', messages: [] })
          return choices[0]!.message.content
        })
    })
    await until('the worker', () => voter.agents('writer').length === 1)

    const front = await voter.agent('front')
    // The default delays would add up to half a minute. `maxRetries` and `retryFor` keep their defaults.
    const { id, settled } = await front.send('writer', 'hi', { durable: 'replicated', retryDelay: 1, maxRetryDelay: 1 })
    await settled

    assert.equal(provider.responses.length, 6)
    const failures = (await voter.jobs.get('writer', id))!.history!.filter(({ outcome }) => outcome === 'failed')
    assert.deepEqual(
      failures.map(({ transient, error }) => [transient, error?.status]),
      Array(5).fill([true, 503])
    )
  })
})
