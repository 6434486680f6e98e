import assert from 'node:assert/strict'
import type { ModelMessage } from 'ai'
import { durable } from '../../src/ai/index.ts'
import { ask, MODES, searchTool, useJobs } from './kit.ts'
import { mockProvider } from './provider.ts'

describe('a durable chat', () => {
  const { run, node } = useJobs()

  for (const mode of MODES) {
    it(`repeats neither a refused turn nor a later tool after a throw in its last turn [slow]: ${mode}`, async () => {
      await using provider = await mockProvider(({ number, body }) => {
        if (number === 1) return { status: 400 }
        return body.includes('mailed') ? { tokens: ['Done.'] } : { calls: [['search', { query: 'tea' }]] }
      })
      let mails = 0
      const tools = searchTool(() => `mailed ${++mails}`)
      const job = await run(async (_, ctx) => {
        const prompt: ModelMessage[] = []
        for (let turn = 1; turn <= 4; turn++) {
          prompt.push({ role: 'user', content: (await ctx.waitFor<string>('message')).data })
          if (turn === 4 && ctx.attempt === 1) throw new Error('no connection')
          const content = await ask(durable(ctx), mode, { model: provider.models.chat, prompt, tools }).catch(
            () => 'Sorry.'
          )
          prompt.push({ role: 'assistant', content })
        }
        return prompt.map(({ content }) => content).join(' ')
      })
      for (const text of 'abcd') await node().jobs.notify(job.agent, job.id, 'message', text)
      assert.deepEqual(
        [await job.result(), mails, provider.requests.length],
        ['a Sorry. b Done. c Done. d Done.', 3, 7]
      )
    })
  }
})
