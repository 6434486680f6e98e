/** Two releases of a handler. It is also the script of a worker process. */

import { isStepCount, tool } from 'ai'
import { z } from 'zod'
import { durable, stepOf } from '../../src/ai/index.ts'
import type { Node, Receiver } from '../../src/index.ts'
import { modelsAt } from './models.ts'

/** The tool calls the mock provider too, so that its requests show every paid call. The second release moderates. */
export function planner(url: string, release: number): Receiver {
  const { messages: model } = modelsAt(url)
  const search = tool({
    inputSchema: z.object({ query: z.string() }),
    async execute({ query }, options) {
      const body = JSON.stringify({ search: query, key: stepOf(options).idempotencyKey })
      await (await fetch(`${url}/messages`, { method: 'POST', body })).text()
      return `page ${query}`
    }
  })
  return async (_, ctx) => {
    const { generateText, streamText } = durable(ctx)
    const verdict = release > 1 ? (await generateText({ model, prompt: 'Moderate.' })).text : undefined
    const plan = (await generateText({ model, prompt: 'Plan.' })).text
    const text = await streamText({ model, tools: { search }, prompt: plan, stopWhen: isStepCount(9) }).text
    return { verdict, plan, text }
  }
}

export async function serve(node: Node, agent: string, url: string): Promise<void> {
  await node.agent(agent, { receive: { work: planner(url, 2) } })
}
