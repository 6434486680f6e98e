/** Jobs that wait after, or within, calls of the AI SDK. 0.4.0 stored their rounds and tools as flat steps. */

import { APICallError, isStepCount, jsonSchema, type LanguageModel, tool } from 'ai'
import type { durable } from '../../../src/ai/index.ts'
import type { Context, Node, Receiver } from '../../../src/index.ts'
import { until } from '../../../test/kit/until.ts'
import { importFrom } from '../fixtures.ts'
import { hang, type Recording } from '../recording.ts'

export const VOTER = { controlPlane: { expect: 1 } }
export const INSTRUCTIONS = 'Be brief.'
/** Each type of job is recorded with each kind of call. */
export const CALLS = ['generate-unnamed', 'generate-named', 'stream-unnamed', 'stream-named']

export interface Deployment {
  durable: typeof durable
  /** The model's answers start with it, which tells a stored answer from a new one. */
  writer: string
  instructions: string
  /** Notes that a job has had an effect. A request to the model is the effect `model`. */
  did(id: string, effect: string): void
  /** Never resolves during the recording. */
  interruption(id: string): Promise<void>
}

interface Job {
  ctx: Context
  id: string
  /** Makes one call of the SDK, and returns its text. */
  ask(settings?: object, modelId?: string): Promise<string>
  did(effect: string): void
  interruption(): Promise<void>
}

const toolOf = (execute: () => unknown): object => tool({ inputSchema: jsonSchema({ type: 'object' }), execute })

const approval =
  (modelId: string, hasTool: boolean) =>
  async ({ ctx, ask, did }: Job): Promise<string> => {
    const draft = await ask(hasTool ? { tools: { search: toolOf(() => did('search')) } } : {}, modelId)
    await ctx.waitFor('go')
    await ctx.step('publish', () => did(`publish ${draft}`))
    return draft
  }

const confirmation =
  (modelId: string) =>
  ({ ctx, ask, did }: Job): Promise<string> => {
    const confirm = toolOf(async () => {
      await ctx.step('ask', () => did('ask'))
      return ctx.waitFor('go')
    })
    return ask({ tools: { confirm } }, modelId)
  }

const fallback =
  (replace: (job: Job) => unknown) =>
  async (job: Job): Promise<unknown> => {
    const draft = await job.ask({}, 'broken').catch(() => replace(job))
    await job.ctx.waitFor('go')
    return draft
  }

async function booking({ ctx, ask, did, interruption }: Job): Promise<void> {
  const book = toolOf(() =>
    ctx.step('book', () => did('book'), { undo: () => interruption().then(() => did('release')) })
  )
  await ask({ tools: { book } })
  await ctx.step('pay', () => did('pay'), { undo: () => did('refund') })
  await ctx.waitFor('go')
}

/** A slash in the model's id is significant, because it also separates the parts of a step's name. */
const JOBS = {
  answer: approval('model', false),
  'answer-of-vendor': approval('vendor/model', false),
  tool: approval('model', true),
  'tool-of-vendor': approval('vendor/model', true),
  'open-tool': confirmation('model'),
  'open-tool-of-vendor': confirmation('vendor/model'),
  'fallback-model': fallback(({ ask }) => ask()),
  'fallback-text': fallback(() => 'none'),
  booked: booking,
  'half-undone': booking,
  child: ({ ctx, id, ask }: Job) =>
    ask({ tools: { research: toolOf(() => ctx.child('research', 'worker', id, { type: 'research' })) } }),
  async chat({ ctx, ask, did }: Job): Promise<string[]> {
    const messages: { role: string; content: string }[] = []
    for (const turn of ['one', 'two']) {
      messages.push({ role: 'user', content: turn })
      const answer = await ask({ prompt: [...messages], tools: { search: toolOf(() => did(`search ${turn}`)) } })
      messages.push({ role: 'assistant', content: answer })
      if (turn === 'one') await ctx.waitFor('go')
    }
    return messages.filter(({ role }) => role === 'assistant').map(({ content }) => content)
  }
}
export type JobType = keyof typeof JOBS

/** Registers the agent `worker`. A job's id is its type and its kind of call, and is also the prompt. */
export async function deploy(node: Node, deployment: Deployment): Promise<void> {
  const { durable, writer, instructions } = deployment
  const work: Receiver = ({ id, data }, ctx) => {
    const [mode, naming] = data.call.split('-')
    const did = (effect: string): void => deployment.did(id, effect)
    const ask: Job['ask'] = async (settings, modelId = 'model') => {
      const calls = durable(ctx, naming === 'named' ? { name: 'draft' } : {})
      const all = {
        model: modelOf(modelId, writer, did),
        prompt: id,
        instructions,
        stopWhen: isStepCount(9),
        ...settings
      }
      return mode === 'stream'
        ? await calls.streamText({ ...all, onError() {} }).text
        : (await calls.generateText(all)).text
    }
    return JOBS[data.type as JobType]({ ctx, id, ask, did, interruption: () => deployment.interruption(id) })
  }
  const research: Receiver = async ({ data }) => {
    await deployment.interruption(data)
    deployment.did(data, 'research')
    return 'found'
  }
  const options = { concurrency: 64 }
  await node.agent('worker', { receive: { work: [work, options], research: [research, options] } })
}

interface Request {
  prompt: { role: string; content: { text?: string; output?: { value: unknown } }[] }[]
  tools?: { name: string }[]
}

/** Calls the first tool, if there is one, and then answers with the question. The model `broken` refuses. */
function modelOf(modelId: string, writer: string, did: Job['did']): LanguageModel {
  function respond({ prompt, tools }: Request) {
    did('model')
    if (modelId === 'broken')
      throw new APICallError({ message: 'The prompt is refused.', url: '', requestBodyValues: {}, statusCode: 400 })
    const question = prompt.findLast(({ role }) => role === 'user')!.content[0]!.text
    const toolName = prompt.at(-1)!.role === 'user' ? tools?.[0]?.name : undefined
    const output = prompt.at(-1)!.content[0]!.output?.value
    const text = [writer, question, ...(typeof output === 'string' ? [output] : [])].join(' ')
    const call = toolName && { type: 'tool-call', toolCallId: `call-${prompt.length}`, toolName, input: '{}' }
    const finishReason = { unified: call ? 'tool-calls' : 'stop' }
    return { call, text, finishReason, usage: { inputTokens: { total: 9 }, outputTokens: { total: 1 } } }
  }
  const model = {
    ...{ specificationVersion: 'v4', provider: 'mock', modelId, supportedUrls: {} },
    async doGenerate(request: Request) {
      const { call, text, ...ending } = respond(request)
      return { content: [call || { type: 'text', text }], ...ending, warnings: [] }
    },
    async doStream(request: Request) {
      const { call, text, ...ending } = respond(request)
      const words = [{ type: 'text-start' }, { type: 'text-delta', delta: text }, { type: 'text-end' }]
      const parts = call ? [call] : words.map((part) => ({ ...part, id: 'text' }))
      return { stream: ReadableStream.from([...parts, { type: 'finish', ...ending }]) }
    }
  }
  return model as unknown as LanguageModel
}

export async function record(recording: Recording): Promise<object> {
  const { durable } = await importFrom<Pick<Deployment, 'durable'>>(recording.root, 'src/ai/index.ts')
  const node = await recording.start(VOTER)
  const interrupted = new Set<string>()
  const interruption = (id: string): Promise<never> => {
    interrupted.add(id)
    return hang()
  }
  await deploy(node, { durable, writer: 'stored', instructions: INSTRUCTIONS, did() {}, interruption })
  const front = await node.agent('front')
  const begin = async (type: string, call: string): Promise<void> => {
    const id = `${type}/${call}`
    const isParked = async (): Promise<boolean> => {
      const job = await node.jobs.get('worker', id)
      return job?.state === 'scheduled' && job.waitingFor?.notifications.includes('go') === true
    }
    await front.send('worker', { type, call }, { durable: 'replicated', type: 'work', id, timeout: 60_000 })
    if (type !== 'child') await until(`${id} to park`, isParked)
    if (type === 'half-undone') await node.jobs.cancel('worker', id)
    if (type === 'child' || type === 'half-undone') await until(`the interruption of ${id}`, () => interrupted.has(id))
  }
  for (const [i, call] of CALLS.entries()) {
    await Promise.all(Object.keys(JOBS).map((type) => begin(type, call)))
    if (i === 1) await recording.snapshot()
  }
  await recording.flush()
  return {}
}
