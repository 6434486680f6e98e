/** A server on loopback that speaks OpenAI's two APIs and Anthropic's, with and without streaming. */

import { once } from 'node:events'
import { createServer, type OutgoingHttpHeaders, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text as readText } from 'node:stream/consumers'
import { type Api, modelsAt } from './models.ts'

export interface Request {
  /** The JSON, as text. */
  readonly body: string
  /** Counts from 1. */
  readonly number: number
  /** The client has closed the connection before the end of the response. */
  isAborted: boolean
}

export interface Reply {
  readonly tokens?: readonly string[]
  /** Only for Anthropic. */
  readonly thinking?: string
  readonly calls?: readonly (readonly [tool: string, input: object])[]
  readonly status?: number
  readonly headers?: OutgoingHttpHeaders
  /** Awaited after the first token of a stream. */
  readonly pause?: () => unknown
  /** What follows the pause instead of the rest: an error event, a broken connection, or a clean end. */
  readonly fault?: 'overloaded' | 'reset' | 'end'
}

/** Each answer uses 10 input tokens and 5 output tokens. */
export const TOKENS = 15

export async function mockProvider(replyTo: (request: Request) => Reply | Promise<Reply>) {
  const requests: Request[] = []
  const server = createServer(async (incoming, response) => {
    const request = { body: await readText(incoming), number: requests.length + 1, isAborted: false }
    requests.push(request)
    response.on('close', () => (request.isAborted = !response.writableEnded))
    const api = incoming.url === '/chat/completions' ? 'chat' : (incoming.url!.slice(1) as Api)
    const reply = await replyTo(request)
    const { json, events, overloaded } = FORMATS[api](reply, request.number)
    const { status = 200, headers } = reply
    if (status === 200 && JSON.parse(request.body).stream) return await stream(response, reply, events, overloaded)
    response.writeHead(status, { 'content-type': 'application/json', ...headers })
    response.end(JSON.stringify(status === 200 ? json : { type: 'error', error: { type: 'failed', message: 'No.' } }))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  return {
    url,
    requests,
    models: modelsAt(url),
    async [Symbol.asyncDispose]() {
      server.close().closeAllConnections()
      await once(server, 'close')
    }
  }
}

/** Marks the place of a stream's pause. */
const PAUSE = {}

async function stream(response: ServerResponse, reply: Reply, events: object[], overloaded: object): Promise<void> {
  const send = (event: object) => response.write(`data: ${JSON.stringify(event)}\n\n`)
  response.writeHead(200, { 'content-type': 'text/event-stream', ...reply.headers })
  for (const event of events) {
    if (event !== PAUSE) send(event)
    if (event !== PAUSE) continue
    await reply.pause?.()
    if (reply.fault === 'overloaded') send(overloaded)
    if (reply.fault === 'reset') return void response.socket?.end()
    if (reply.fault !== undefined) break
  }
  response.end()
}

function paused(tokens: readonly string[], eventOf: (token: string) => object): object[] {
  return tokens.flatMap((token, i) => (i === 0 ? [eventOf(token), PAUSE] : [eventOf(token)]))
}

type Format = (reply: Reply, number: number) => { json: object; events: object[]; overloaded: object }

const FORMATS: Record<Api, Format> = {
  chat({ tokens = [], calls = [] }, number) {
    // Some providers use the same ids in every answer.
    const toolCalls = calls.map(([name, input], index) => ({
      index,
      id: `call_${index}`,
      type: 'function',
      function: { name, arguments: JSON.stringify(input) }
    }))
    const end = { index: 0, finish_reason: calls.length > 0 ? 'tool_calls' : 'stop' }
    const rest = { id: `chat_${number}`, usage: { prompt_tokens: 10, completion_tokens: 5 } }
    const chunk = (delta: object) => ({ choices: [{ index: 0, delta }] })
    const message = { role: 'assistant', content: tokens.join(''), tool_calls: toolCalls }
    return {
      json: { ...rest, choices: [{ ...end, message }] },
      events: [
        ...paused(tokens, (content) => chunk({ content })),
        ...toolCalls.map((call) => chunk({ tool_calls: [call] })),
        { ...rest, choices: [{ ...end, delta: {} }] }
      ],
      overloaded: { error: { type: 'server_error', message: 'Overloaded' } }
    }
  },

  responses({ tokens = [], calls = [] }, number) {
    const content = [{ type: 'output_text', text: tokens.join(''), annotations: [] }]
    const message = { type: 'message', role: 'assistant', id: `msg_${number}`, content }
    const output = [
      ...(tokens.length > 0 ? [message] : []),
      ...calls.map(([name, input], i) => {
        const ids = { id: `fc_${number}_${i}`, call_id: `call_${number}_${i}` }
        return { type: 'function_call', ...ids, name, arguments: JSON.stringify(input), status: 'completed' }
      })
    ]
    const usage = { input_tokens: 10, output_tokens: 5 }
    const response = { id: `resp_${number}`, created_at: 1, model: 'gpt-4o', output, usage }
    const deltas = paused(tokens, (delta) => ({ type: 'response.output_text.delta', item_id: message.id, delta }))
    return {
      json: response,
      events: [
        { type: 'response.created', response },
        ...output.flatMap((item, index) => [
          { type: 'response.output_item.added', output_index: index, item },
          ...(item === message ? deltas : []),
          { type: 'response.output_item.done', output_index: index, item }
        ]),
        { type: 'response.completed', response }
      ],
      overloaded: {
        type: 'error',
        sequence_number: 1,
        error: { type: 'server_error', code: 'server_is_overloaded', message: 'Overloaded' }
      }
    }
  },

  messages({ tokens = [], calls = [], thinking }, number) {
    const delta = (type: string, fields: object) => ({ type: 'content_block_delta', delta: { type, ...fields } })
    const signature = `signature_${number}`
    const blocks: [whole: object, empty: object, deltas: object[]][] = calls.map(([name, input], i) => [
      { type: 'tool_use', id: `toolu_${number}_${i}`, name, input },
      { input: {} },
      [delta('input_json_delta', { partial_json: JSON.stringify(input) })]
    ])
    const texts = paused(tokens, (text) => delta('text_delta', { text }))
    if (tokens.length > 0) blocks.unshift([{ type: 'text', text: tokens.join('') }, { text: '' }, texts])
    const thoughts = [delta('thinking_delta', { thinking }), delta('signature_delta', { signature })]
    if (thinking) blocks.unshift([{ type: 'thinking', thinking, signature }, { thinking: '' }, thoughts])
    const usage = { input_tokens: 10, output_tokens: 5 }
    const message = { type: 'message', id: `msg_${number}`, role: 'assistant', usage }
    const end = { stop_reason: calls.length > 0 ? 'tool_use' : 'end_turn' }
    return {
      json: { ...message, ...end, content: blocks.map(([whole]) => whole) },
      events: [
        { type: 'message_start', message },
        ...blocks.flatMap(([whole, empty, deltas], index) => [
          { type: 'content_block_start', index, content_block: { ...whole, ...empty } },
          ...deltas.map((event) => (event === PAUSE ? event : { ...event, index })),
          { type: 'content_block_stop', index }
        ]),
        { type: 'message_delta', delta: end, usage },
        { type: 'message_stop' }
      ],
      overloaded: { type: 'error', error: { type: 'overloaded_error', message: 'Overloaded' } }
    }
  }
}
