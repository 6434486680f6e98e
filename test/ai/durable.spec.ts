import assert from 'node:assert/strict'
import { join } from 'node:path'
import { customProvider, ToolLoopAgent } from 'ai'
import { MockLanguageModelV4 } from 'ai/test'
import { durable, stepOf } from '../../src/ai/index.ts'
import type { Receiver } from '../../src/index.ts'
import { jobsMesh, REPLICATED } from '../jobs/kit.ts'
import { ROOT } from '../kit/project.ts'
import { typeErrors } from '../kit/type-errors.ts'
import { ask } from './kit.ts'

describe('durable()', () => {
  const ctx = { signal: new AbortController().signal, progress() {}, step: async () => {} }

  it("keeps the SDK's types, and takes the typed context of a contract [slow]", async () => {
    const program = join(import.meta.dirname, 'user-types.ts')
    assert.deepEqual(await typeErrors([program], { extends: join(ROOT, 'tsconfig.json') }), [])
  })

  it('runs in a simulated mesh, with a model that prepareStep names by its id', async () => {
    const chunks = [
      { type: 'text-start', id: '0' },
      ...['Try ', 'sencha.'].map((delta) => ({ type: 'text-delta', id: '0', delta })),
      { type: 'finish', finishReason: { unified: 'stop' }, usage: { inputTokens: {}, outputTokens: {} } }
    ]
    const small = new MockLanguageModelV4({ doStream: { stream: ReadableStream.from(chunks as never[]) } })
    const before = globalThis.AI_SDK_DEFAULT_PROVIDER
    globalThis.AI_SDK_DEFAULT_PROVIDER = customProvider({ languageModels: { large: new MockLanguageModelV4(), small } })
    using _ = { [Symbol.dispose]: () => void (globalThis.AI_SDK_DEFAULT_PROVIDER = before) }
    await using kit = await jobsMesh({ voters: 1 })
    const work: Receiver = async (_, ctx) => {
      const text = await ask(durable(ctx), 'stream', { model: 'large', prepareStep: () => ({ model: 'small' }) })
      return ctx.attempt === 1 ? ctx.postpone(60_000) : text
    }
    await kit.mesh.nodes[2]!.agent('assistant', { receive: { work } })
    const { id } = await kit.front.send('assistant', null, REPLICATED)
    assert.deepEqual([await kit.jobs.result('assistant', id), small.doStreamCalls.length], ['Try sencha.', 1])
  })

  it('rejects bad arguments at once, and names them', () => {
    class Custom extends ToolLoopAgent {
      override generate = async () => assert.fail()
    }
    const cases: [key: string, call: () => unknown][] = [
      ['ctx', () => durable({ model: 'gpt' } as never)],
      ['options', () => durable(ctx, null as never)],
      ['model', () => durable(ctx, { model: 'gpt' } as never)],
      ['name', () => durable(ctx, { name: '' })],
      ['uses.tokens', () => durable(ctx, { uses: { tokens: -1 } })],
      ['used', () => durable(ctx, { used: { tokens: 1 } as never })],
      ['progress', () => durable(ctx, { progress: 'text' as never })],
      ['agent', () => durable(ctx).agent({} as never)],
      ['agent', () => durable(ctx).agent(new Custom({ model: 'gpt' }))],
      ['options', () => stepOf({ toolCallId: 'call_1' })]
    ]
    for (const [key, call] of cases) assert.throws(call, { code: 'ERR_CONFIG', details: { key } })
  })
})
