/** Runs handlers as replicated jobs on real nodes, because the providers use real sockets and timers. */

import assert from 'node:assert/strict'
import { isStepCount, type LanguageModel, type ModelMessage, type ToolSet, tool } from 'ai'
import { z } from 'zod'
import type { Durable } from '../../src/ai/index.ts'
import { type Agent, createNode, type Node, type Receiver, type SendOptions } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import type { Reply, Request } from './provider.ts'

export const MODES = ['generate', 'stream'] as const

export const NEVER = new Promise<never>(() => {})

/** Returns the text of the last round. A stream is read in the way that would hide its errors without `durable()`. */
export async function ask(
  ai: Durable,
  mode: (typeof MODES)[number],
  given: { model: LanguageModel; prompt?: string | ModelMessage[]; [option: string]: unknown }
): Promise<string> {
  const settings = { prompt: 'Which tea?', stopWhen: isStepCount(9), ...given }
  if (mode === 'generate') return (await ai.generateText(settings)).text
  let text = ''
  for await (const part of ai.streamText(settings).stream)
    text = part.type === 'start-step' ? '' : part.type === 'text-delta' ? text + part.text : text
  return text
}

export function searchTool(
  execute: (query: string, options: Parameters<NonNullable<Search['execute']>>[1]) => unknown
) {
  return { search: tool({ inputSchema: QUERY, execute: ({ query }, options) => execute(query, options) }) } as ToolSet
}
export const QUERY = z.object({ query: z.string() })
type Search = ToolSet[string]

/** A model that asks for these searches, round by round, and then lists the pages and errors that it has seen. */
export function researcher(...rounds: string[][]): (request: Request) => Reply {
  return ({ body }) => {
    const seen: string[] = body.match(/(page|Error:) \w+/g) ?? []
    const round = rounds.find((_, i) => rounds.slice(0, i).flat().length === seen.length)
    return round ? { calls: round.map((query) => ['search', { query }]) } : { tokens: ['Found: ', seen.join(', ')] }
  }
}

/** Starts one voter for the enclosing `describe`. Each job has an agent of its own. */
export function useJobs() {
  let folder: Awaited<ReturnType<typeof temporaryFolder>>
  let node: Node
  let front: Agent
  let count = 0
  before(async () => {
    folder = await temporaryFolder()
    node = await createNode({ dataDir: folder.path, controlPlane: { expect: 1 } })
    front = await node.agent('front')
  })
  after(async () => {
    await node.stop()
    await folder[Symbol.asyncDispose]()
  })

  async function submit(options: Pick<SendOptions, 'budget' | 'maxRetries' | 'retryFor'> = {}) {
    const agent = `assistant-${++count}`
    const { jobs } = node
    const { id } = await front.send(agent, 'Which tea?', {
      type: 'work',
      durable: 'replicated',
      retryDelay: 10,
      ...options
    })
    const record = async () => (await jobs.get(agent, id, { steps: true }))!
    return {
      agent,
      id,
      record,
      result: () => jobs.result(agent, id, { timeout: 60_000 }),
      async failure() {
        await assert.rejects(this.result())
        return (await record()).error!
      },
      /** What a follower shows in the end, if it discards its output when the attempt changes. */
      async shown() {
        let [attempt, values] = [0, [] as unknown[]]
        for await (const update of jobs.watch(agent, id)) {
          if (update.kind !== 'progress') continue
          if (update.attempt !== attempt) [attempt, values] = [update.attempt, []]
          values.push(update.progress)
        }
        return values
      },
      async deploy(work: Receiver, timeout?: number) {
        const worker = await createNode({ bootstrap: node.multiaddrs })
        await worker.agent(agent, { receive: { work } })
        const stop = () => worker.stop({ timeout })
        return { stop, [Symbol.asyncDispose]: stop }
      }
    }
  }

  async function run(work: Receiver, options?: Parameters<typeof submit>[0]) {
    const job = await submit(options)
    await node.agent(job.agent, { receive: { work } })
    return job
  }

  /** Runs the handler to its end twice, and checks that the replay has the same result. */
  async function twice<T>(work: (ctx: Parameters<Receiver>[1]) => Promise<T>) {
    const results: T[] = []
    const job = await run(async (_, ctx) => {
      if (results.push(await work(ctx)) === 1) ctx.postpone(0)
    })
    await job.result()
    assert.equal(results.length, 2)
    assert.deepEqual(results[1], results[0])
    const record = await job.record()
    assert.equal(record.unreachedSteps, undefined)
    return { ...job, value: results[0]!, steps: record.steps! }
  }

  return { submit, run, twice, node: () => node, front: () => front }
}
