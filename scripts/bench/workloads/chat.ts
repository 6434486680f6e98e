/** A chat completion request of about 4 KB in JSON, with prose, a tool call and some characters outside ASCII. */
export interface Chat {
  model: string
  sequence: number
  temperature: number
  messages: { role: string; content: string; tool_calls?: object[] }[]
}

const WORDS =
  'the order was shipped from our warehouse on Monday and should arrive within three days but tracking shows no update since it left'.split(
    ' '
  )
const TURNS = 10
const WORDS_PER_TURN = 62

/** Every third turn has typographic punctuation, as the output of models often does. */
function prose(turn: number): string {
  const words = Array.from({ length: WORDS_PER_TURN }, (_, i) => WORDS[(i * i + turn * 7 + i) % WORDS.length])
  return `${words.join(' ')}${turn % 3 === 2 ? ' — that’s all.' : '.'}`
}

const CONTENTS = Array.from({ length: TURNS }, (_, turn) => prose(turn))

export function chat(sequence: number): Chat {
  const messages: Chat['messages'] = CONTENTS.map((content, turn) => ({
    role: turn === 0 ? 'system' : turn % 2 === 1 ? 'user' : 'assistant',
    content
  }))
  messages[4]!.tool_calls = [
    { id: `call_${sequence}`, type: 'function', function: { name: 'track_order', arguments: '{"order":"A-10442"}' } }
  ]
  return { model: 'chat-large', sequence, temperature: 0.7, messages }
}
