import * as sdk from 'ai'
import { MeshError } from '../../protocols/errors.ts'
import { invalidOption, unknownOption } from '../base/core/option-errors.ts'
import { amountsOf } from '../messaging/options/terms.ts'
import type { Conversation } from './conversation.ts'
import type { Settings } from './sdk-types.ts'
import type { Durable, DurableContext, DurableOptions } from './types.ts'
import { Unit } from './unit.ts'

type ToolLoopAgent = sdk.ToolLoopAgent
const { generateText, streamText, ToolLoopAgent } = sdk

/** The SDK's default prints each error with its whole request. The caller gets the error instead. */
const QUIET = { onError: (): void => {} }

/**
 * Returns the AI SDK's functions for one run of a handler. In a replicated job, each of their calls is a step, with a
 * nested step for each round and each tool call. Streamed text is the job's progress. Throws `ERR_CONFIG`.
 *
 * @example
 * const { text } = await durable(ctx).generateText({ model, tools, prompt, stopWhen: isStepCount(20) })
 */
export function durable(ctx: DurableContext, options: DurableOptions = {}): Durable {
  // The peer's range admits any version, because npm would otherwise refuse this package beside an older SDK.
  if (!('isStepCount' in sdk))
    throw new MeshError('ERR_UNSUPPORTED', 'phoenix-mesh/ai needs version 7 of the package "ai". Run npm install ai@7.')
  if (typeof ctx?.step !== 'function') throw invalidOption('ctx', 'the second argument of a handler')
  checkOptions(options)
  const begin = (given: object): Unit => new Unit(ctx, options, given as Settings)
  const generate = (given: Parameters<typeof generateText>[0]) =>
    begin(given).generate((call) => generateText(call.settings(call.callOptions(given))) as never)
  const stream = (given: Settings) =>
    begin(given).stream((call) => streamText({ ...QUIET, ...call.settings(call.callOptions(given)) }) as never)
  return {
    generateText: generate as Durable['generateText'],
    streamText: stream as Durable['streamText'],
    agent: (agent) => durableAgent(agent as never, begin) as never
  }
}

/** Each call gets its own copy of the agent. Its settings become durable after its `prepareCall` has changed them. */
function durableAgent(
  agent: ToolLoopAgent,
  begin: (given: object) => Unit
): Pick<ToolLoopAgent, 'version' | 'id' | 'tools' | 'generate' | 'stream'> {
  const { generate, stream } = ToolLoopAgent.prototype
  if (agent?.generate !== generate || agent.stream !== stream)
    throw invalidOption('agent', 'a ToolLoopAgent that overrides neither generate() nor stream()')
  const { settings, version, id, tools } = agent
  const copy = (conversation: Conversation): ToolLoopAgent =>
    new ToolLoopAgent({
      ...QUIET,
      ...settings,
      ...conversation.callbacks.of(settings),
      prepareCall: async (call) => conversation.settings((await settings.prepareCall?.(call)) ?? call)
    })
  return {
    version,
    id,
    tools,
    generate: (given) =>
      begin({ ...settings, ...given }).generate(
        (call) => copy(call).generate(call.callOptions(given)) as never
      ) as never,
    stream: async (given) =>
      begin({ ...settings, ...given }).stream((call) => copy(call).stream(call.callOptions(given)) as never) as never
  }
}

function checkOptions(options: DurableOptions): void {
  if (typeof options !== 'object' || options === null)
    throw invalidOption('options', 'an object, such as { uses: { tokens: 4000 } }')
  const { name, uses, used, progress, ...unknown } = options
  const [key] = Object.keys(unknown)
  if (key !== undefined) throw unknownOption('durable()', key)
  if (name !== undefined && (typeof name !== 'string' || name === '')) throw invalidOption('name', 'a non-empty string')
  if (uses !== undefined && typeof uses !== 'function') amountsOf('uses', uses)
  if (used !== undefined && typeof used !== 'function')
    throw invalidOption('used', 'a function, such as (usage) => ({ tokens: usage.totalTokens })')
  if (progress !== undefined && progress !== false && typeof progress !== 'function')
    throw invalidOption('progress', 'false or a function, such as (delta) => delta')
}
