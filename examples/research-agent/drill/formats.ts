// The parts of OpenAI's Responses API and Anthropic's Messages API that the workers use.

export interface Answer {
  id: string
  words: string[]
  /** If there are any, the model calls the tool `read` for each, instead of writing. */
  questions: string[]
  usage: { input_tokens: number; output_tokens: number }
}

export type StreamEvent = { type: string; [field: string]: unknown }

export interface Format {
  events(answer: Answer): StreamEvent[]
  /** What the provider sends when it fails after the status 200. */
  error: StreamEvent
}

/** The body of a call to OpenAI that is not streamed. */
export function openaiResponse({ id, words, questions, usage }: Answer) {
  const content = [{ type: 'output_text', text: words.join(''), annotations: [] }]
  const calls = questions.map((question, index) => ({
    type: 'function_call',
    id: `fc_${id}_${index}`,
    call_id: `call_${id}_${index}`,
    name: 'read',
    arguments: JSON.stringify({ question }),
    status: 'completed'
  }))
  const output = calls.length > 0 ? calls : [{ type: 'message', id: `msg_${id}`, role: 'assistant', content }]
  return { id: `resp_${id}`, created_at: 0, model: 'mock', output, usage }
}

export const openai: Format = {
  events(answer) {
    const response = openaiResponse(answer)
    return [
      { type: 'response.created', response: { ...response, output: [], usage: null } },
      ...response.output.flatMap((item, output_index) => [
        { type: 'response.output_item.added', output_index, item },
        ...answer.words.map((delta) => ({ type: 'response.output_text.delta', output_index, item_id: item.id, delta })),
        { type: 'response.output_item.done', output_index, item }
      ]),
      { type: 'response.completed', response }
    ]
  },
  error: {
    type: 'error',
    sequence_number: 4,
    error: { type: 'server_error', code: 'server_error', message: 'Try again.' }
  }
}

export const anthropic: Format = {
  events({ id, words, usage }) {
    const message = { id: `msg_${id}`, type: 'message', role: 'assistant', model: 'mock', content: [] }
    return [
      { type: 'message_start', message: { ...message, usage: { ...usage, output_tokens: 0 } } },
      { type: 'content_block_start', index: 0, content_block: { type: 'text', text: '' } },
      ...words.map((text) => ({ type: 'content_block_delta', index: 0, delta: { type: 'text_delta', text } })),
      { type: 'content_block_stop', index: 0 },
      { type: 'message_delta', delta: { stop_reason: 'end_turn' }, usage },
      { type: 'message_stop' }
    ]
  },
  error: { type: 'error', error: { type: 'overloaded_error', message: 'Overloaded' } }
}
