/** Workers whose handlers use real timers and libraries, in a process that they may alter or end. */

import { setTimeout as sleep } from 'node:timers/promises'
import OpenAI from 'openai'
import pLimit from 'p-limit'
import pTimeout from 'p-timeout'
import type { Node, NodeEvent, Receiver } from '../../src/index.ts'

const events: NodeEvent[] = []

async function serve(node: Node, work: Receiver, options = {}): Promise<void> {
  void (async () => {
    for await (const event of node.events()) events.push(event)
  })()
  await node.agent('worker', { receive: { work: [work, options] } })
}

export const parkingWarnings = () =>
  events.flatMap((event) => (event.kind === 'job-parking-unsafe' ? event.reason : []))

export const stop = (node: Node) => node.stop()

export function editor(node: Node, baseURL: string, connectMs: number) {
  const client = new OpenAI({ baseURL, apiKey: 'test', maxRetries: 0 })
  const limit = pLimit(1)
  const complete = async (model: string) =>
    (await client.chat.completions.create({ model, messages: [] })).choices[0]!.message.content
  const work: Receiver = async (_, ctx) => {
    const ask = (model: string) => limit(() => ctx.step(model, () => complete(model)))
    const draft = await ask('large').catch((error) =>
      error instanceof OpenAI.RateLimitError ? ask('small') : Promise.reject(error)
    )
    const hint = await pTimeout(ctx.waitFor('hint'), { milliseconds: 1_200, message: false })
    const [answer] = await Promise.all([
      ctx.race([ctx.waitFor('approve'), ctx.waitFor('reject')]),
      sleep(connectMs).then(() => ask('mail'))
    ])
    return { draft, answer: answer.name, hints: [hint?.data, (await ctx.waitFor('hint')).data] }
  }
  return serve(node, work, { errors: [OpenAI.RateLimitError] })
}

const ALTERATIONS = {
  'stackTraceLimit is 0': () => (Error.stackTraceLimit = 0),
  'prepareStackTrace is replaced': () => (Error.prepareStackTrace = (error) => error.message),
  'Promise is replaced': () => {
    globalThis.Promise = class extends Promise {
      static race(contenders) {
        return new Promise((resolve, reject) => {
          for (const one of contenders)
            Promise.resolve(one).then(
              (value) => resolve(value),
              (error) => reject(error)
            )
        })
      }
    }
  }
}

export function racer(node: Node, alteration: keyof typeof ALTERATIONS) {
  ALTERATIONS[alteration]()
  return serve(node, async ({ data }, ctx) => {
    const waits = [ctx.waitFor('approve'), ctx.waitFor('reject')]
    const first = await (data === 'ctx' ? ctx.race(waits) : Promise.race(waits))
    await sleep(1_500)
    await ctx.step('publish', () => {})
    return [first.name, (await ctx.waitFor('reject', { timeout: 0 }))?.name]
  })
}

/** The step first fails after its `catch` is attached. A replay has the error before that. */
export function lateCatcher(node: Node, hasSibling: boolean) {
  return serve(node, async (_, ctx) => {
    const approval = hasSibling ? ctx.waitFor('approve') : undefined
    const write = async () => await ctx.step('large', () => sleep(3_000).then(() => Promise.reject(new Error('busy'))))
    const writing = write()
    await sleep(2_000)
    const draft = await writing.catch(() => ctx.step('small', () => 'small'))
    await (approval ?? ctx.waitFor('approve'))
    return draft
  })
}
