/** The handler that interprets the plans. Its calls ignore their signals, like calls that are paid for already. */

import type { LanguageModel } from 'ai'
import { durable } from '../../../../src/ai/index.ts'
import type { Agent, Context, Message, Node } from '../../../../src/index.ts'
import { SLOTS, type WorkerEnvironment } from '../job-limits/worker.ts'
import { AGENT, type CallPlan, type Round } from './plan.ts'
import type { Entry, Provider } from './provider.ts'

/** A late answer takes this much longer than the step's timeout, and any other this much less. */
const MARGIN_MS = 60

export interface JobData {
  readonly root: string
  readonly rounds: readonly Round[]
}

export function startWorker(node: Node, environment: WorkerEnvironment, provider: Provider): Promise<Agent> {
  const { now, sleep, note } = environment

  /** Resolves when the answer has come or has broken off. */
  async function request(ctx: Context, root: string, plan: CallPlan): Promise<Entry> {
    const entry = provider.request(root, ctx.tenant!, plan, now())
    note(`${root} calls: ${entry.behaviour} ${JSON.stringify(plan)}`)
    await sleep(entry.behaviour === 'refused' ? 5 : plan.ms + (entry.behaviour === 'late' ? 2 * MARGIN_MS : 0))
    entry.endedAt = now()
    if (entry.behaviour === 'refused') throw provider.refusal()
    return entry
  }

  function call(ctx: Context, root: string, plan: CallPlan, name: string): PromiseLike<unknown> {
    const { style, price, estimate, ms } = plan
    if (style === 'generate' || style === 'stream') {
      const settings = { model: modelOf(() => request(ctx, root, plan)), prompt: name, maxOutputTokens: estimate }
      const ai = durable(ctx, { progress: false })
      return style === 'generate' ? ai.generateText(settings) : ai.streamText(settings).text
    }
    const options = { timeout: ms + MARGIN_MS, uses: style === 'estimated' ? { tokens: estimate } : undefined }
    return ctx.step(
      name,
      async ({ used }) => {
        if ((await request(ctx, root, plan)).behaviour === 'broken') throw reset()
        used({ tokens: price })
      },
      options
    )
  }

  async function run({ data: { root, rounds } }: Message<JobData>, ctx: Context): Promise<void> {
    for (const [i, round] of rounds.entries()) {
      await Promise.all(
        'calls' in round
          ? round.calls.map((plan, j) => call(ctx, root, plan, `${plan.style} ${i} ${j}`))
          : round.children.map((rounds, j) => ctx.child(`child ${i} ${j}`, AGENT, { root, rounds }, CHILD))
      )
    }
  }

  return node.agent(AGENT, { receive: { plain: [run, { concurrency: SLOTS }] } })
}

/** Virtual time is what a seed costs. */
export const RETRIES = { retryDelay: 100, maxRetryDelay: 400 } as const
const CHILD = { type: 'plain', ...RETRIES }

function reset(): Error {
  return new TypeError('terminated', { cause: { code: 'ECONNRESET' } })
}

/** A stream has four bytes for each token, so `durable()` estimates a broken one at half its price. */
function modelOf(request: () => Promise<Entry>): LanguageModel {
  const end = (tokens: number) => ({
    finishReason: { unified: 'stop' },
    usage: { inputTokens: { total: 0 }, outputTokens: { total: tokens } }
  })
  const model = {
    ...{ specificationVersion: 'v4', provider: 'simulated', modelId: 'model', supportedUrls: {} },
    async doGenerate() {
      const { behaviour, charged } = await request()
      if (behaviour === 'broken') throw reset()
      return { content: [{ type: 'text', text: 'Tea.' }], warnings: [], ...end(charged) }
    },
    async doStream() {
      const { behaviour, charged } = await request()
      const parts = [
        { type: 'text-start', id: '0' },
        { type: 'text-delta', id: '0', delta: 'word'.repeat(charged / 2) },
        behaviour === 'broken' ? { type: 'error', error: reset() } : { type: 'finish', ...end(charged) }
      ]
      return { stream: ReadableStream.from(parts) }
    }
  }
  return model as unknown as LanguageModel
}
