/** The fuzz target of the body that `useChat` posts. */

import assert from 'node:assert/strict'
import { parseChatBody } from '../../../src/ai/chat/request.ts'
import { editedTarget } from './edited.ts'
import type { Target } from './target.ts'

const providerMetadata = { provider: { option: 1 } }
const USER_PARTS = [
  { type: 'text', text: 'Which tea?', providerMetadata },
  { type: 'file', mediaType: 'image/png', filename: 'a.png', url: 'data:image/png;base64,AA==', providerMetadata },
  { type: 'data-place', id: 'p', data: { city: 'Uji' } }
]
const call = { type: 'tool-charge', toolCallId: 'c', input: { cents: 1 } }
const ASSISTANT_PARTS = [
  { type: 'step-start' },
  { ...call, state: 'approval-responded', approval: { id: 'a', approved: true, reason: 'fine' } },
  { ...call, state: 'output-available', output: 1 },
  { ...call, state: 'output-error', errorText: 'failed' }
]

/** A body is refused, or it sets neither a role, an option of the provider nor the input of a tool. */
function checkBody(body: object): void {
  const asked = parseChatBody(body)
  if (asked instanceof Response) assert.equal(asked.status, 400)
  else if (asked.kind === 'reply') assert.ok(asked.replies.every((reply) => !('input' in reply)))
  else assert.ok(asked.message.role === 'user' && asked.message.parts.every((part) => !('providerMetadata' in part)))
}

export const chat: readonly Target[] = [
  editedTarget({
    name: 'chat request',
    read: checkBody,
    samples: [
      { trigger: 'submit-message', messages: [{ id: 'q', role: 'user', metadata: {}, parts: USER_PARTS }] },
      { trigger: 'regenerate-message', messageId: 'a', messages: [{ id: 'q', role: 'user', parts: USER_PARTS }] },
      { messages: [{ id: 'a', role: 'assistant', parts: ASSISTANT_PARTS }] }
    ],
    codes: []
  })
]
