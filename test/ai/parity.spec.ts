/** Generated conversations behave alike with the plain SDK, with `durable()`, and with `durable()` under interruptions. */

import assert from 'node:assert/strict'
import * as sdk from 'ai'
import fc from 'fast-check'
import { z } from 'zod'
import { durable } from '../../src/ai/index.ts'
import { runTiers } from '../kit/properties.ts'
import { call, chatMesh, mockModel, outage, text, toolOf } from './simulated.ts'

const CALLBACKS = [
  ...['onStart', 'onStepStart', 'onLanguageModelCallStart', 'onLanguageModelCallEnd', 'onToolExecutionStart'],
  ...['onToolExecutionEnd', 'onStepEnd', 'onEnd', 'onChunk', 'onInputStart', 'onInputDelta', 'onInputAvailable']
]
const EXTRAS = {
  reasoning: { type: 'reasoning', text: 'Let me think. ' },
  source: { type: 'source', sourceType: 'url', id: 'source', url: 'http://127.0.0.1/never-fetched' },
  file: { type: 'file', mediaType: 'image/png', data: { type: 'data', data: Uint8Array.of(1, 2) } }
}

const round = fc.record({
  words: fc.nat(14),
  extras: fc.subarray(Object.keys(EXTRAS)),
  calls: fc.array(fc.constantFrom('plain', 'failing', 'waiting', 'yielding', 'guarded', 'unknown'), { maxLength: 3 })
})
const turn = fc.record({
  mode: fc.constantFrom('generate', 'stream'),
  rounds: fc.array(round, { minLength: 1, maxLength: 3 }),
  limit: fc.integer({ min: 1, max: 4 }),
  isAgent: fc.boolean(),
  isSmoothed: fc.boolean(),
  hasOutput: fc.boolean(),
  callbacks: fc.subarray(CALLBACKS)
})
/** After these ms, a deployment edits the instructions or a worker is replaced. The other faults hit one request or tool. */
const faults = fc.record({
  deployments: fc.array(fc.record({ after: fc.nat(600), edits: fc.boolean() }), { maxLength: 5 }),
  failedRequests: fc.uniqueArray(fc.integer({ min: 1, max: 8 }), { maxLength: 2 }),
  failedTools: fc.uniqueArray(fc.integer({ min: 1, max: 5 }), { maxLength: 2 })
})

/** Every member and getter, without the times and the generated ids. */
function shapeOf(value) {
  if (typeof value === 'string') return value.replace(/^aitxt-.*/, 'id')
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(shapeOf)
  if (value instanceof Error) return [value.name, value.message]
  if (value instanceof sdk.DefaultGeneratedFile) return [value.base64, value.mediaType]
  if (value instanceof Date) return 'date'
  const keys = membersOf(value).filter((key) => !/^(performance|callId|id|output|initialResponseMessages)$/.test(key))
  const fields = [...keys, ...(Object.hasOwn(value, 'output') ? ['output'] : [])].filter(
    (key) => value[key] !== undefined
  )
  return Object.fromEntries(fields.map((key) => [key, shapeOf(value[key])]))
}

function membersOf(value: object): string[] {
  const prototype = Object.getPrototypeOf(value)
  const inherited = prototype === Object.prototype || prototype === null ? [] : Object.getOwnPropertyNames(prototype)
  return [...Object.keys(value), ...inherited].filter((key) => key !== 'constructor' && !key.startsWith('_'))
}

/** The members of a stream's result that are promises. */
const PROMISES = Object.entries(
  Object.getOwnPropertyDescriptors(Object.getPrototypeOf(sdk.streamText({ model: mockModel(() => []), prompt: 'tea' })))
).flatMap(([key, { get }]) => (get !== undefined && !/stream$|^output$/i.test(key) ? key : []))

/** Returns a function that holds the conversation, and what it has counted. */
function conversation(turns, sleep: (ms: number) => unknown, { failedRequests = [], failedTools = [] } = {}) {
  const counts: Record<string, number> = {}
  const count = (name: string) => void (counts[name] = (counts[name] ?? 0) + 1)
  let toolCalls = 0
  const model = mockModel(
    ({ prompt }, number) => {
      if (failedRequests.includes(number)) throw outage()
      const start = prompt.findLastIndex(({ role }) => role === 'user')
      const at = Number(prompt[start].content[0].text)
      const index = prompt.slice(start).filter(({ role }) => role === 'assistant').length
      const { words, extras, calls } = turns[at].rounds[index] ?? { words: 1, extras: [], calls: [] }
      const answer = turns[at].hasOutput
        ? `{"elements": [${Array(words).fill(prompt.length).join(', ')}]}`
        : `${prompt.length} tea `.repeat(words)
      count('request')
      return [
        ...extras.map((key) => EXTRAS[key]),
        text(answer),
        ...calls.map((name, i) => call(name, `${at}.${index}.${i}`))
      ]
    },
    () => sleep(10)
  )

  async function talk(ai, wait: () => unknown, instructions: string) {
    const messages: sdk.ModelMessage[] = []
    const seen: unknown[] = []
    for (const [at, { mode, limit, isAgent, isSmoothed, hasOutput, callbacks }] of turns.entries()) {
      const counters = (prefix: RegExp) =>
        Object.fromEntries(
          callbacks
            .filter((key) => prefix.test(key))
            .map((key) => [
              key,
              (event) => count(event.chunk?.preliminary ? 'preliminary' : `${key} ${event.chunk?.type}`)
            ])
        )
      const work = async (name: string, ms: number) => {
        if (failedTools.includes(++toolCalls)) throw outage()
        await sleep(ms)
        count(name)
        return { name, at: new Date(0) }
      }
      const ofTool = counters(/^onInput/)
      const tools = {
        plain: toolOf(() => work('plain', 20), ofTool),
        failing: toolOf(() => work('failing', 40).then(() => Promise.reject(new RangeError('No such page.'))), ofTool),
        waiting: toolOf(async () => void (await wait()), ofTool),
        guarded: toolOf(() => work('guarded', 0), { ...ofTool, needsApproval: true }),
        yielding: toolOf(async function* () {
          yield await work('yielding', 60)
        }, ofTool)
      }
      const output = hasOutput ? sdk.Output.array({ element: z.number() }) : undefined
      const settings = {
        model,
        instructions,
        tools,
        output,
        stopWhen: sdk.isStepCount(limit),
        ...counters(/^on(?!Input)/)
      }
      const experimental_transform = isSmoothed
        ? sdk.smoothStream({ _internal: { delay: () => sleep(15) } })
        : undefined
      const ask = async () => {
        const options = { messages, experimental_transform }
        const result = await (isAgent
          ? ai.agent(new sdk.ToolLoopAgent(settings))[mode](options)
          : ai[`${mode}Text`]({ ...settings, ...options }))
        if (mode === 'stream') {
          const streams = [
            result.stream,
            result.textStream,
            result.toUIMessageStream(),
            ...(hasOutput ? [result.elementStream] : [])
          ]
          seen.push((await Promise.all(streams.map((stream) => Array.fromAsync(stream)))).map(partsOf))
          for (const key of PROMISES) seen.push({ [key]: shapeOf(await result[key]) })
        } else seen.push(shapeOf(result))
        seen.push(await Promise.try(() => result.output).catch(({ name }) => name))
        messages.push(...(await result.responseMessages))
        return (await result.finalStep).content.filter(({ type }) => type === 'tool-approval-request')
      }
      messages.push({ role: 'user', content: String(at) })
      for (let requests = await ask(); requests.length > 0; requests = await ask()) {
        await wait()
        const content = requests.map(({ approvalId }, i) => ({
          type: 'tool-approval-response',
          approvalId,
          approved: i % 2 === 0
        }))
        messages.push({ role: 'tool', content })
      }
      await wait()
    }
    return seen
  }
  return { talk, counts }
}

/** Parallel tools end in any order, and a replay of a finished tool has none of its preliminary results. */
function partsOf(parts) {
  const isResult = ({ type }) => /^tool-(result|error|output)/.test(type)
  const final = parts.filter((part) => !part.preliminary).map(shapeOf)
  return [
    final.filter((part) => !isResult(part)),
    final.filter(isResult).sort((a, b) => a.toolCallId.localeCompare(b.toolCallId))
  ]
}

/** The results of one round's tools are in the order in which they ended. */
function sorted(value) {
  if (Array.isArray(value)) {
    const isResult = (part) => /^tool-(result|error)$/.test(part?.type)
    const results = value.filter(isResult).sort((a, b) => a.toolCallId.localeCompare(b.toolCallId))
    return value.map((part) => sorted(isResult(part) ? results.shift() : part))
  }
  if (typeof value !== 'object' || value === null) return value
  return Object.fromEntries(Object.entries(value).map(([key, field]) => [key, sorted(field)]))
}

describe('durable() and the plain SDK', () => {
  it('have streams with the same members', async () => {
    await using kit = await chatMesh()
    const settings = { model: mockModel(() => [text('tea')]), prompt: 'tea' }
    await kit.start((ctx) => membersOf(durable(ctx).streamText(settings)))
    const internal = /^(teeStream|asIterableStream|rejectResultPromises?|getOutputPromise|parseOutput)$/
    const plain = membersOf(Object.create(Object.getPrototypeOf(sdk.streamText(settings))))
    assert.deepEqual(((await kit.result()) as string[]).sort(), plain.filter((key) => !internal.test(key)).sort())
  })

  for (const { numRuns, label } of runTiers(Number(process.env['CHATS'] ?? 60)))
    it(`give the same results, parts and counts of callbacks, also under interruptions ${label}`, async function () {
      this.timeout(3_600_000)
      const property = fc.asyncProperty(
        fc.array(turn, { minLength: 1, maxLength: 3 }),
        faults,
        async (turns, faults) => {
          const plain = conversation(turns, () => {})
          const expected = sorted(await plain.talk({ ...sdk, agent: (agent) => agent }, () => {}, 'Be brief.'))

          for (const isInterrupted of [false, true]) {
            await using kit = await chatMesh({ replays: isInterrupted })
            const { talk, counts } = conversation(turns, (ms) => kit.mesh.sleep(ms), isInterrupted ? faults : undefined)
            let seen: unknown
            let edition = 0
            const version = (instructions: string) => async (ctx) => {
              seen = await talk(durable(ctx), () => ctx.sleep('think', isInterrupted ? 3_000 : 100), instructions)
            }
            await kit.start(version('Be brief and polite.'))
            for (const { after, edits } of isInterrupted ? faults.deployments : []) {
              await kit.mesh.advance(after)
              await kit.deploy(edits ? version(`Be brief and polite${'!'.repeat(++edition)}`) : undefined)
            }
            await kit.result()
            assert.deepEqual(sorted(seen), expected)
            // A request that fails has a start and an error of its own.
            const { 'onChunk error': failures, ...others } = counts
            if (failures) others['onChunk start-step']! -= failures
            // Only a tool's last value is stored.
            const unstored = isInterrupted && { preliminary: 0 }
            assert.deepEqual({ ...others, ...unstored }, { ...plain.counts, ...unstored })
            const warnings = ['stalled', 'slow', 'changed'].flatMap((kind) => kit.eventsOf(`job-replay-${kind}`))
            assert.deepEqual(
              [...warnings, ...kit.eventsOf('job-result-dropped'), ...kit.eventsOf('job-step-ambiguous')],
              []
            )
          }
        }
      )
      await fc.assert(property, { numRuns, endOnFailure: process.env['NOSHRINK'] !== undefined })
    })
})
