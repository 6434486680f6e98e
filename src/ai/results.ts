/** Rebuilds the SDK's results from a summary. The SDK does not export their classes. A test compares the members. */

import { type GenerateTextResult, NoOutputGeneratedError, Output, type StepResult, type ToolSet } from 'ai'
import type { Settings } from './sdk-types.ts'
import type { Summary } from './transcript.ts'

type Round = StepResult<ToolSet>
type Result = GenerateTextResult<ToolSet, never, never>
type Content = Round['content']
type Getters<T> = Readonly<Record<string, (self: T) => unknown>>

/** The settings that a result shows, and that are not stored. */
export type Contexts = Pick<Settings, 'output' | 'runtimeContext'> & { readonly toolsContext?: unknown }

const ofType =
  (type: string, isDynamic?: boolean) =>
  ({ content }: { content: Content }): Content =>
    content.filter(
      (part) => part.type === type && (isDynamic === undefined || (Reflect.get(part, 'dynamic') === true) === isDynamic)
    )

const reasoningOf = ({ content }: Round) =>
  content.filter((part) => part.type === 'reasoning' || part.type === 'reasoning-file')

/** A round and a whole result have these. */
const CONTENT_GETTERS: Getters<{ content: Content }> = {
  files: ({ content }) => content.flatMap((part) => (part.type === 'file' ? part.file : [])),
  sources: ofType('source'),
  toolCalls: ofType('tool-call'),
  staticToolCalls: ofType('tool-call', false),
  dynamicToolCalls: ofType('tool-call', true),
  toolResults: ofType('tool-result'),
  staticToolResults: ofType('tool-result', false),
  dynamicToolResults: ofType('tool-result', true)
}

const ROUND = prototypeWith<Round>({
  ...CONTENT_GETTERS,
  text: ({ content }) => content.map((part) => (part.type === 'text' ? part.text : '')).join(''),
  reasoningText: (round) =>
    reasoningOf(round)
      .map((part) => ('text' in part ? part.text : ''))
      .join('') || undefined,
  reasoning: (round) =>
    reasoningOf(round).map((part) => ({
      type: part.type,
      ...('text' in part ? { text: part.text } : { data: part.file.base64, mediaType: part.file.mediaType }),
      ...(part.providerMetadata && { providerOptions: part.providerMetadata })
    }))
})

const RESULT_GETTERS: Getters<Result> = {
  ...CONTENT_GETTERS,
  finalStep: ({ steps }) => steps.at(-1),
  content: ({ steps }) => steps.flatMap(({ content }) => content),
  warnings: ({ steps }) => steps.flatMap(({ warnings }) => warnings ?? []),
  usage: ({ totalUsage }) => totalUsage,
  reasoning: ({ finalStep }) =>
    reasoningOf(finalStep).map(({ providerMetadata, ...part }) => ({
      ...part,
      ...(providerMetadata && { providerMetadata })
    })),
  ...Object.fromEntries(
    (['text', 'reasoningText', 'providerMetadata', 'request', 'response'] as const).map((key) => [
      key,
      ({ finalStep }: Result) => finalStep[key]
    ])
  )
}

const RESULT = prototypeWith<Result & { _output: unknown }>({
  ...RESULT_GETTERS,
  output({ _output }) {
    if (_output === undefined || _output === null) throw new NoOutputGeneratedError()
    return _output
  }
})

/** The members of a result apart from `output`, which a stream has as promises. */
export const RESULT_MEMBERS: readonly string[] = [
  ...Object.keys(RESULT_GETTERS),
  ...['steps', 'responseMessages', 'totalUsage', 'finishReason', 'rawFinishReason', 'stoppedBy']
]

/** Its `output` throws until `withOutput` has set it. */
export function resultOf(summary: Summary, { runtimeContext = {}, toolsContext = {} }: Contexts): Result {
  const { rounds, firstMessages, output: _, ...totals } = summary
  const steps: Round[] = rounds.map((round) =>
    Object.assign(Object.create(ROUND), { runtimeContext, toolsContext }, round)
  )
  const responseMessages = [...firstMessages, ...steps.flatMap(({ response }) => response.messages)]
  return Object.assign(Object.create(RESULT), totals, { steps, responseMessages })
}

/** The output is parsed in every attempt, so that the transforms of its schema may return anything. */
export async function withOutput(result: Result, { output }: Summary, contexts: Contexts): Promise<Result> {
  if (output === undefined) return result
  const { response, usage, finishReason } = result.finalStep
  const _output =
    'value' in output
      ? output.value
      : await (contexts.output ?? Output.text()).parseCompleteOutput(output, { response, usage, finishReason })
  return Object.assign(result, { _output })
}

/** The stored data of a round. */
export function dataOf({ runtimeContext: _, toolsContext: __, ...data }: Round): object {
  return data
}

function prototypeWith<T>(getters: Getters<T>): object {
  const prototype = {}
  for (const [key, get] of Object.entries(getters))
    Object.defineProperty(prototype, key, {
      get(this: T) {
        return get(this)
      }
    })
  return prototype
}
