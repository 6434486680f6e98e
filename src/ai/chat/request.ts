/** Reads the body that `useChat` posts. The browser is not trusted, so only its last message counts, and only in part. */

import type { UIMessage } from 'ai'
import * as v from 'valibot'
import type { ToolReply } from './messages.ts'

/** The limit of a job's data. */
const MAX_BODY_BYTES = 16 * 1024 * 1024

const Id = v.pipe(v.string(), v.nonEmpty(), v.maxLength(256))

const Body = v.object({
  messages: v.pipe(v.array(v.unknown()), v.nonEmpty()),
  trigger: v.optional(v.picklist(['submit-message', 'regenerate-message'])),
  messageId: v.nullish(Id)
})

/** An object schema drops other fields, such as `providerMetadata`, which would become options of the model call. */
const UserPart = v.union([
  v.object({ type: v.literal('text'), text: v.string() }),
  v.object({
    type: v.literal('file'),
    mediaType: v.string(),
    filename: v.optional(v.string()),
    url: v.pipe(v.string(), v.regex(/^(https?:|data:[^,]*,)/), v.url())
  }),
  v.object({ type: v.pipe(v.string(), v.startsWith('data-')), id: v.optional(Id), data: v.unknown() })
])

const LastMessage = v.variant('role', [
  v.object({ role: v.literal('user'), id: Id, metadata: v.optional(v.unknown()), parts: v.array(UserPart) }),
  v.object({ role: v.literal('assistant'), id: Id, parts: v.array(v.looseObject({ type: v.string() })) })
])

const Reply = v.variant('state', [
  v.object({
    state: v.literal('approval-responded'),
    toolCallId: Id,
    approval: v.object({ id: Id, approved: v.boolean(), reason: v.optional(v.string()) })
  }),
  v.object({ state: v.literal('output-available'), toolCallId: Id, output: v.optional(v.unknown()) }),
  v.object({ state: v.literal('output-error'), toolCallId: Id, errorText: v.string() })
])

export type ChatRequest =
  | { readonly kind: 'ask'; readonly message: UIMessage }
  /** An edit or a regeneration. `replaces` is the id of the discarded answer, if the client has named it. */
  | { readonly kind: 'redo'; readonly message: UIMessage; readonly replaces: string | undefined }
  /** `position` tells apart equal replies to different rounds of one message. */
  | { readonly kind: 'reply'; readonly answerId: string; readonly replies: ToolReply[]; readonly position: number }

/** Returns the response for a request that is not valid. */
export async function readChatRequest(request: Request): Promise<ChatRequest | Response> {
  // A form on another site cannot send this type.
  if (!/^application\/json\b/i.test(request.headers.get('content-type') ?? ''))
    return refusal('The content-type must be application/json.')
  const chunks: Uint8Array[] = []
  let size = 0
  let json: unknown
  try {
    for await (const chunk of request.body ?? []) {
      if ((size += chunk.length) > MAX_BODY_BYTES) return refusal('The body exceeds 16 MiB.', 413)
      chunks.push(chunk)
    }
    json = JSON.parse(Buffer.concat(chunks).toString(), (_, value) =>
      typeof value === 'string' ? value.toWellFormed() : value
    )
  } catch {
    return refusal('The body is not valid JSON.')
  }
  return parseChatBody(json)
}

/** Returns the response for a body that is not valid. */
export function parseChatBody(json: unknown): ChatRequest | Response {
  const body = v.safeParse(Body, json, { abortEarly: true })
  if (!body.success) return invalid('The body', body.issues[0])
  const { messages, trigger, messageId } = body.output
  const last = v.safeParse(LastMessage, messages.at(-1), { abortEarly: true })
  if (!last.success) return invalid('The last message', last.issues[0])
  if (last.output.role === 'assistant') return replyOf(last.output.id, last.output.parts)

  const message = last.output as UIMessage
  if (!message.parts.some((part) => part.type !== 'text' || part.text.trim() !== ''))
    return refusal('The message is empty.')
  if (trigger !== 'regenerate-message' && messageId == null) return { kind: 'ask', message }
  return { kind: 'redo', message, replaces: messageId === message.id ? undefined : (messageId ?? undefined) }
}

function replyOf(answerId: string, parts: readonly { type: string }[]): ChatRequest | Response {
  const position = parts.findLastIndex(({ type }) => type === 'step-start')
  const replies = parts.slice(position + 1).flatMap((part) => {
    const { success, output } = v.safeParse(Reply, part)
    return success ? [output as ToolReply] : []
  })
  if (replies.length > 0) return { kind: 'reply', answerId, replies, position }
  return refusal("The last message must be the user's, or have an approval or the output of a tool.")
}

function invalid(subject: string, issue: v.BaseIssue<unknown>): Response {
  const path = v.getDotPath(issue)
  return refusal(path === null ? `${subject} must be an object.` : `${subject} has no valid "${path}".`)
}

export function refusal(text: string, status = 400): Response {
  return new Response(text, { status })
}
