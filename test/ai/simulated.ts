/** A model and a mesh in virtual time, on which every wake of a job is a replay. */

import { isStepCount, jsonSchema, tool } from 'ai'
import { durable } from '../../src/ai/index.ts'
import { replayMesh } from '../jobs/replay/kit.ts'

export const text = (text: string) => ({ type: 'text', text })
export const call = (toolName: string, id: unknown = 1, input: object = {}) => ({
  type: 'tool-call',
  toolCallId: `call-${id}`,
  toolName,
  input: JSON.stringify(input)
})
export const toolOf = (execute, rest = {}) => tool({ inputSchema: jsonSchema({ type: 'object' }), execute, ...rest })
export const outage = () => Object.assign(new Error('The service is down.'), { status: 503 })

/** `answer` returns the content of a round. An `Error` in it breaks a stream off there. `pause` precedes each part. */
export function mockModel(answer: (request, count: number) => object[], pause?: () => unknown) {
  const respond = (request) => {
    const content = answer(request, model.requests.push(request))
    const unified = content.some(({ type }) => type === 'tool-call') ? 'tool-calls' : 'stop'
    const usage = { inputTokens: { total: 9 }, outputTokens: { total: 1 } }
    return { content, finishReason: { unified, raw: unified }, usage, warnings: [] }
  }
  const partsOf = (part, i: number) => {
    const id = part.toolCallId ?? `${model.requests.length}.${i}`
    if (part instanceof Error) return { type: 'error', error: part }
    if (part.type === 'tool-call') {
      const delta = { type: 'tool-input-delta', id, delta: part.input }
      return [{ type: 'tool-input-start', id, toolName: part.toolName }, delta, { type: 'tool-input-end', id }, part]
    }
    if (part.type !== 'text' && part.type !== 'reasoning') return part
    const deltas = part.text.split(/(?<= )/).map((delta: string) => ({ type: `${part.type}-delta`, id, delta }))
    return [{ type: `${part.type}-start`, id }, ...deltas, { type: `${part.type}-end`, id }]
  }
  const model = {
    ...{ specificationVersion: 'v4', provider: 'mock', modelId: 'model', supportedUrls: {}, requests: [] },
    async doGenerate(request) {
      const response = respond(request)
      await pause?.()
      request.abortSignal?.throwIfAborted()
      for (const part of response.content) if (part instanceof Error) throw part
      return response
    },
    async doStream(request) {
      const { content, finishReason, usage } = respond(request)
      const parts = [...content.flatMap(partsOf), { type: 'finish', finishReason, usage }]
      async function* stream() {
        for (const part of parts) {
          await pause?.()
          request.abortSignal?.throwIfAborted()
          yield part
        }
      }
      return { stream: ReadableStream.from(stream()) }
    }
  }
  return model
}

/** Calls the first tool that it is offered. Its answer is the question, with the number of the request. */
export function numberingModel(pause?: () => unknown) {
  return mockModel(({ prompt, tools }, count) => {
    const question = prompt.findLast(({ role }) => role === 'user').content[0].text
    return tools?.length && prompt.at(-1).role === 'user'
      ? [call(tools[0].name, count)]
      : [text(`${question}: ${count}`)]
  }, pause)
}

export async function chatMesh({ replays = true } = {}) {
  const kit = await replayMesh({}, 'receive', { workers: 2, replays })
  const record = kit.record
  return Object.assign(kit, {
    notify: (name: string, data?: unknown) => kit.jobs.notify('worker', 'job', name, data),
    parked: () => kit.until(async () => (await record()).state === 'scheduled'),
    async failure() {
      await kit.until(async () => (await record()).state === 'failed')
      return (await record()).error!
    },
    /** What a follower shows in the end, if it discards its output when the attempt changes. */
    async shown() {
      let [attempt, values] = [0, []]
      for await (const update of kit.jobs.watch('worker', 'job')) {
        if (update.kind !== 'progress') continue
        if (update.attempt !== attempt) [attempt, values] = [update.attempt, []]
        values.push(update.progress)
      }
      return values
    }
  })
}

export async function answerOf(ctx, mode: string, { name, ...settings }): Promise<string> {
  return await (await durable(ctx, { name })[`${mode}Text`]({ stopWhen: isStepCount(9), ...settings })).text
}
