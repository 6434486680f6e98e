/**
 * The fixture's tools and prompt that ask the client for input. They return input-required results, which the SDK turns
 * into requests for a 2025 client.
 */

import { randomBytes } from 'node:crypto'
import {
  type CallToolResult,
  CLIENT_CAPABILITIES_META_KEY,
  createRequestStateCodec,
  type ElicitRequestFormParams,
  type InputRequest,
  type InputRequests,
  type InputRequiredResult,
  inputRequired,
  inputResponse,
  type McpServer,
  type ServerContext
} from '@modelcontextprotocol/server'
import { z } from 'zod'

type Fields = ElicitRequestFormParams['requestedSchema']['properties']
type Tool = (context: ServerContext) => Promise<CallToolResult | InputRequiredResult>

/** Signs the number of the round that the client is answering. */
export const requestState = createRequestStateCodec<number>({ key: randomBytes(32) })

const form = (message: string, properties: Fields): InputRequest =>
  inputRequired.elicit({ message, requestedSchema: { type: 'object', properties } })
const sample = (text: string): InputRequest =>
  inputRequired.createMessage({ messages: [{ role: 'user', content: { type: 'text', text } }], maxTokens: 100 })
const titled = (...values: string[]) => values.map((value) => ({ const: value, title: value.toUpperCase() }))

const name = form('Enter a name', { name: { type: 'string' } })
const confirm = form('Continue?', { ok: { type: 'boolean' } })
const color = form('Enter a color', { color: { type: 'string' } })
const roots = inputRequired.listRoots()
const greeting = sample('Say hello')
const defaults = form('Check these values', {
  name: { type: 'string', default: 'John Doe' },
  age: { type: 'integer', default: 30 },
  score: { type: 'number', default: 95.5 },
  status: { type: 'string', enum: ['active', 'inactive', 'pending'], default: 'active' },
  verified: { type: 'boolean', default: true }
})
const choices = form('Choose', {
  untitledSingle: { type: 'string', enum: ['option1', 'option2'] },
  titledSingle: { type: 'string', oneOf: titled('value1', 'value2') },
  legacyEnum: { type: 'string', enum: ['opt1', 'opt2'], enumNames: ['One', 'Two'] },
  untitledMulti: { type: 'array', items: { type: 'string', enum: ['option1', 'option2'] } },
  titledMulti: { type: 'array', items: { anyOf: titled('value1', 'value2') } }
})

function isAnswered(requests: InputRequests, { mcpReq }: ServerContext): boolean {
  return Object.keys(requests).every((key) => inputResponse(mcpReq.inputResponses, key).kind !== 'missing')
}

function answers({ mcpReq }: ServerContext, prefix = ''): CallToolResult {
  return { content: [{ type: 'text', text: prefix + JSON.stringify(mcpReq.inputResponses) }] }
}

/** A tool that asks until it has every answer, and returns the answers as JSON text. */
function asking(inputRequests: InputRequests): Tool {
  return async (context) => (isAnswered(inputRequests, context) ? answers(context) : inputRequired({ inputRequests }))
}

/** A tool that asks in several rounds, and keeps its position in `requestState`. */
function askingInRounds(...rounds: InputRequests[]): Tool {
  return async (context) => {
    const asked = context.mcpReq.requestState<number>()
    const round = asked === undefined ? 0 : asked + Number(isAnswered(rounds[asked]!, context))
    const inputRequests = rounds[round]
    if (inputRequests === undefined) return answers(context, 'state-ok ')
    return inputRequired({ inputRequests, requestState: await requestState.mint(round) })
  }
}

const tools: Record<string, Tool> = {
  elicitation_sep1034_defaults: asking({ defaults }),
  elicitation_sep1330_enums: asking({ choices }),
  streaming_elicitation: asking({ confirm }),
  missing_capability: asking({ greeting }),
  input_required_result_elicitation: asking({ user_name: name }),
  input_required_result_sampling: asking({ greeting }),
  input_required_result_list_roots: asking({ roots }),
  input_required_result_request_state: askingInRounds({ confirm }),
  input_required_result_tampered_state: askingInRounds({ confirm }),
  input_required_result_multiple_inputs: askingInRounds({ name, greeting, roots }),
  input_required_result_multi_round: askingInRounds({ name }, { color }),
  input_required_result_capabilities: (context) => {
    const envelope: Record<string, unknown> = { ...context.mcpReq.envelope }
    const declared = envelope[CLIENT_CAPABILITIES_META_KEY] ?? {}
    const requests = Object.entries({ elicitation: name, sampling: greeting, roots })
    return asking(Object.fromEntries(requests.filter(([capability]) => Object.hasOwn(declared, capability))))(context)
  }
}

export function registerInputFixtures(server: McpServer, prefix: string): void {
  const description = 'Asks the client for input'
  for (const [name, run] of Object.entries(tools)) server.registerTool(prefix + name, { description }, run)
  server.registerTool(
    `${prefix}sampling`,
    { description, inputSchema: z.object({ prompt: z.string() }) },
    ({ prompt }, context) => asking({ reply: sample(prompt) })(context)
  )
  server.registerTool(
    `${prefix}elicitation`,
    { description, inputSchema: z.object({ message: z.string() }) },
    ({ message }, context) =>
      asking({ user: form(message, { username: { type: 'string' }, email: { type: 'string' } }) })(context)
  )
  server.registerPrompt(`${prefix}input_required_result_prompt`, { description }, (...args: unknown[]) => {
    const context = args.at(-1) as ServerContext
    const inputRequests = { topic: form('Enter a topic', { context: { type: 'string' } }) }
    if (!isAnswered(inputRequests, context)) return inputRequired({ inputRequests })
    return { messages: answers(context).content.map((content) => ({ role: 'user' as const, content })) }
  })
}
