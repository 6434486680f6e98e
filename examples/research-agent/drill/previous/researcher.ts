// The release before ../../researcher.ts. It has other instructions, and writes no headline.
import { createOpenAI } from '@ai-sdk/openai'
import { isStepCount, tool } from 'ai'
import type { Message, Node, OperationContext } from 'phoenix-mesh'
import { durable } from 'phoenix-mesh/ai'
import { z } from 'zod'
import { type Report, reader, researcher } from '../../contracts.ts'

const env = z.object({ OPENAI_BASE_URL: z.url(), OPENAI_MODEL: z.string() }).parse(process.env)
const model = createOpenAI({ baseURL: env.OPENAI_BASE_URL })(env.OPENAI_MODEL)
const WEEK = 7 * 86_400_000

type Context = OperationContext<typeof researcher.requests.research>

async function research({ data: topic }: Message<string>, ctx: Context): Promise<Report> {
  const read = tool({
    description: 'Get notes on one question.',
    inputSchema: z.object({ question: z.string() }),
    execute: ({ question }) => ctx.child('read', reader, question)
  })
  // A named conversation keeps its stored answers when a deployment changes the instructions.
  const text = await durable(ctx, { name: 'report' }).streamText({
    model,
    instructions: 'Write a short report.',
    prompt: `Research: ${topic}`,
    tools: { read },
    stopWhen: isStepCount(20)
  }).text

  const answer = await ctx.waitFor(['approve', 'reject'], { timeout: WEEK })
  if (answer?.name !== 'approve') return { text }

  return { text, approvedBy: answer.data.by }
}

export default async function start(node: Node): Promise<void> {
  await node.jobs.limit({ agent: 'researcher', tenant: '*' }, { concurrency: 4 })
  await node.jobs.limit({ agent: 'reader', tenant: '*' }, { concurrency: 4 })
  await node.agent(researcher, { handle: { research: [research, { concurrency: 8 }] } })
}
