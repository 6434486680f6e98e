/** Entry point of a forked worker whose jobs are conversations with a mock model. */
import { type LanguageModel, type ModelMessage, streamText } from 'ai'
import { durable } from '../../../../src/ai/index.ts'
import type { Node, Receiver } from '../../../../src/index.ts'
import { saveProfile, startProfile } from '../../harness/profile.ts'
import { serveCalls } from '../../harness/serve-calls.ts'
import { type UsageCalls, usageCalls } from '../../harness/usage.ts'
import { joinAsClient } from '../control-plane/control-plane.ts'

/** A job's data. The model gets the last `window` messages, or else all. */
export interface Chat {
  readonly window?: number
}

/** The moment at which the model was asked, and what had happened until then. */
export interface Asked {
  /** Monotonic time in ns, comparable across the machine's processes. */
  readonly at: bigint
  /** The CPU time of all threads since the start of the process. */
  readonly cpuMs: number
  /** The runs of the job's handler and its calls of the model, in this process. */
  readonly runs: number
  readonly calls: number
}

export interface ChatCalls extends UsageCalls {
  join(bootstrap: string[]): Promise<void>
  /** Starts the agent "worker". */
  serve(instructions: string): Promise<void>
  /** Resolves once the handler has the answer of this turn, counted from 1. */
  answered(id: string, turn: number): Promise<Asked>
  /** Gives the job's latest request to the plain SDK, and returns the time in ms until the model was asked. */
  timePlainSdk(id: string): Promise<number>
  leave(): Promise<void>
  startProfile(name: string): Promise<void>
  saveProfile(): Promise<void>
}

const ANSWER_WORDS = 100
const USAGE = {
  inputTokens: { total: 1_000, noCache: 1_000, cacheRead: 0, cacheWrite: 0 },
  outputTokens: { total: ANSWER_WORDS, text: ANSWER_WORDS, reasoning: 0 }
}

class JobLog {
  runs = 0
  calls = 0
  request: { instructions: string; messages: ModelMessage[] } | undefined
  readonly #turns = new Map<number, PromiseWithResolvers<Asked>>()

  turn(turn: number): PromiseWithResolvers<Asked> {
    return this.#turns.get(turn) ?? this.#turns.set(turn, Promise.withResolvers()).get(turn)!
  }
}

const logs = new Map<string, JobLog>()
const logOf = (id: string): JobLog => logs.get(id) ?? logs.set(id, new JobLog()).get(id)!
const wordsOf = (turn: number): string[] => Array.from({ length: ANSWER_WORDS }, (_, i) => `w${turn * 31 + i} `)
let node: Node

/** Streams one delta for each word. The SDK's own mock would keep every request. */
function mockModel(turn: number, onAsked: () => void): LanguageModel {
  return {
    specificationVersion: 'v4',
    provider: 'bench',
    modelId: 'mock',
    supportedUrls: {},
    doGenerate: () => Promise.reject(new Error('The mock model only streams.')),
    async doStream() {
      onAsked()
      const stream = ReadableStream.from([
        { type: 'text-start', id: 'text' },
        ...wordsOf(turn).map((delta) => ({ type: 'text-delta', id: 'text', delta }) as const),
        { type: 'text-end', id: 'text' },
        { type: 'finish', finishReason: { unified: 'stop', raw: 'stop' }, usage: USAGE }
      ] as const)
      return { stream }
    }
  }
}

function chatHandler(instructions: string): Receiver {
  return async ({ id, data }, ctx) => {
    const { window = Number.POSITIVE_INFINITY } = data as Chat
    const log = logOf(id)
    const history: ModelMessage[] = []
    log.runs++
    for (let turn = 1; ; turn++) {
      const message = await ctx.waitFor('message')
      history.push({ role: 'user', content: message.data as string })
      let asked: Asked | undefined
      const model = mockModel(turn, () => {
        const { user, system } = process.cpuUsage()
        asked = { at: process.hrtime.bigint(), cpuMs: (user + system) / 1_000, runs: log.runs, calls: ++log.calls }
      })
      log.request = { instructions, messages: history.slice(-window) }
      let answer = ''
      for await (const text of durable(ctx).streamText({ model, ...log.request }).textStream) answer += text
      history.push({ role: 'assistant', content: answer })
      if (!answer.startsWith(`w${turn * 31} `)) throw new Error(`Turn ${turn} of ${id} got another turn's answer.`)
      if (asked !== undefined) log.turn(turn).resolve(asked)
    }
  }
}

serveCalls<ChatCalls>({
  ...usageCalls,

  async join(bootstrap) {
    node = await joinAsClient('worker', bootstrap)
  },

  async serve(instructions) {
    await node.agent('worker', { receive: chatHandler(instructions) })
  },

  answered: (id, turn) => logOf(id).turn(turn).promise,

  async timePlainSdk(id) {
    let askedAt = Number.NaN
    const model = mockModel(0, () => (askedAt = performance.now()))
    const calledAt = performance.now()
    await streamText({ model, ...logOf(id).request! }).text
    return askedAt - calledAt
  },

  leave: () => node.stop(),
  startProfile,
  saveProfile
})
