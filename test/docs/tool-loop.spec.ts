/** Interrupts the tool loop of docs/recipes.md, which runs on the real AI SDK with its mock model. */

import assert from 'node:assert/strict'
import { APICallError, generateText, isStepCount, tool, wrapLanguageModel } from 'ai'
import { MockLanguageModelV4 } from 'ai/test'
import { z } from 'zod'
import type { Receiver } from '../../src/index.ts'
import { jobsMesh, REPLICATED } from '../jobs/kit.ts'
import { recipeHandler } from './recipe-handler.ts'

const CALLS = ['model 0', 'search 0a', 'search 0b', 'model 1', 'search 1a', 'search 1b', 'model 2']
const ANSWER = 'page 0a, page 0b, page 1a, page 1b'
const USAGE = {
  inputTokens: { total: 1, noCache: undefined, cacheRead: undefined, cacheWrite: undefined },
  outputTokens: { total: 1, text: undefined, reasoning: undefined }
}

/** The model twice asks for two searches, and then lists their results. Each paid call first awaits `onCall`. */
function toolLoop(onCall: (name: string) => unknown): Receiver {
  const model = new MockLanguageModelV4({
    async doGenerate({ prompt }) {
      const results = prompt.flatMap((message) => (message.role === 'tool' ? message.content : []))
      const round = results.length / 2
      await onCall(`model ${round}`)
      const text = results
        .map((part) => ('output' in part && 'value' in part.output ? part.output.value : ''))
        .join(', ')
      // Some providers use the same ids in every round.
      const searches = ['a', 'b'].map((toolCallId) => {
        const input = JSON.stringify({ query: `${round}${toolCallId}` })
        return { type: 'tool-call', toolName: 'search', toolCallId, input } as const
      })
      return {
        content: round === 2 ? [{ type: 'text', text }] : searches,
        finishReason: { unified: round === 2 ? 'stop' : 'tool-calls', raw: undefined },
        usage: USAGE,
        warnings: [],
        request: { body: 'x'.repeat(10_000) }
      }
    }
  })
  const search = async (query: string): Promise<string> => {
    await onCall(`search ${query}`)
    return `page ${query}`
  }
  return recipeHandler('research', { generateText, isStepCount, tool, wrapLanguageModel, z, model, search })
}

describe('the tool loop of the recipes', () => {
  it('repeats no call when its worker is redeployed during each round [slow]', async () => {
    const interrupted = ['model 0', 'search 0b', 'search 1a']
    await using kit = await jobsMesh({ workers: interrupted.length + 1 })
    const { mesh, front, jobs, until } = kit
    const calls: string[] = []
    let held = Promise.withResolvers<void>()
    const work = toolLoop((name) => {
      calls.push(name)
      return interrupted.includes(name) && held.promise
    })
    await mesh.nodes[4]!.agent('assistant', { receive: { work } })
    const { id } = await front.send('assistant', 'Which tea?', { ...REPLICATED, maxRetries: 0 })
    for (const [i, name] of interrupted.entries()) {
      await until(() => calls.includes(name))
      const stopped = mesh.nodes[4 + i]!.stop()
      await mesh.advance(1_000)
      held.resolve()
      held = Promise.withResolvers()
      await stopped
      await mesh.nodes[5 + i]!.agent('assistant', { receive: { work } })
    }
    assert.equal(await jobs.result('assistant', id), ANSWER)
    assert.deepEqual(calls, CALLS)
    const { attempts, steps } = (await jobs.get('assistant', id, { steps: true }))!
    assert.equal(attempts, interrupted.length + 1)
    assert(
      steps!.every(({ bytes }) => bytes < 1_000),
      'A step holds its request.'
    )
  })

  it('repeats only the failed call when a model or tool call throws', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    const failing = ['search 0a', 'model 1', 'search 1b']
    const calls: string[] = []
    const work = toolLoop((name) => {
      const fails = failing.includes(name) && !calls.includes(name)
      calls.push(name)
      if (fails) throw new APICallError({ message: `${name} failed`, url: '', requestBodyValues: {}, statusCode: 503 })
    })
    await mesh.nodes[4]!.agent('assistant', { receive: { work } })
    const { id } = await front.send('assistant', 'Which tea?', REPLICATED)
    assert.equal(await jobs.result('assistant', id), ANSWER)
    assert.deepEqual(calls.toSorted(), [...CALLS, ...failing].sort())
    assert.equal((await jobs.get('assistant', id))!.attempts, failing.length + 1)
  })
})
