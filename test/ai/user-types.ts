/** Compile-time tests of a user's program. This code is never run. */

import { Output, ToolLoopAgent, tool } from 'ai'
import { z } from 'zod'
import { durable, stepOf } from '../../src/ai/index.ts'
import { type ContractHandlers, defineAgent } from '../../src/index.ts'

const writer = defineAgent({
  name: 'writer',
  requests: { write: { input: z.string(), output: z.number(), progress: z.object({ text: z.string() }) } }
})
const model = 'openai/gpt-4o'
const output = Output.object({ schema: z.object({ cups: z.number() }) })
const search = tool({
  inputSchema: z.object({ query: z.string() }),
  execute: (_, options) => ({ key: stepOf(options).idempotencyKey })
})
const agent = new ToolLoopAgent({ model, output, tools: { search }, callOptionsSchema: z.object({ user: z.string() }) })

export const handlers: ContractHandlers<typeof writer>['handle'] = {
  async write({ data: prompt }, ctx) {
    const ai = durable(ctx, { progress: ({ text }) => ({ text }), used: (usage) => ({ input: usage.inputTokens }) })
    const result = await ai.generateText({
      model,
      prompt,
      output,
      tools: { search },
      onStepEnd: ({ staticToolResults }) => void staticToolResults[0]?.output.key.length
    })
    // @ts-expect-error: the output has the type of its schema
    result.output.pots
    // @ts-expect-error: the agent needs its options
    await ai.agent(agent).generate({ prompt })
    const streamed = await ai.agent(agent).stream({ prompt, options: { user: 'ann' } })
    return (
      result.output.cups + (await streamed.output).cups + (await ai.streamText({ model, prompt, output }).output).cups
    )
  }
}
