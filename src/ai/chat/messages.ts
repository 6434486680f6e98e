/** The data and progress of a turn's job, and the operations on UI messages that the route and the handler share. */

import type { DynamicToolUIPart, ToolUIPart, UIMessage, UIMessageChunk } from 'ai'
import * as sdk from 'ai'

type Part = UIMessage['parts'][number]
type ToolPart = ToolUIPart | DynamicToolUIPart

/** The browser's answer to a tool call. It has no input, because only the saved call is trusted. */
export type ToolReply = { readonly toolCallId: string } & (
  | { readonly state: 'approval-responded'; readonly approval: { id: string; approved: boolean; reason?: string } }
  | { readonly state: 'output-available'; readonly output?: unknown }
  | { readonly state: 'output-error'; readonly errorText: string }
)

/**
 * A turn answers a user's `message`, or continues the assistant's message `answerId` after `replies`. For an edit or a
 * regeneration, `discards` has the ids of the messages that followed when the user asked for it.
 */
export type TurnData = { readonly chatId: string; readonly answerId: string; readonly context?: unknown } & (
  | { readonly message: UIMessage; readonly discards?: readonly string[] }
  | { readonly replies: readonly ToolReply[] }
)

/**
 * A value of progress. The chunks are JSON text, so that the browser gets exactly what the SDK would send. The opening
 * rebuilds the message as it was before the turn, which only a resuming client needs.
 */
export interface TurnProgress {
  readonly uiChunks: string
  readonly isOpening?: boolean
}

export const STOP = 'stop'

export const OUTDATED = 'The conversation has changed. Reload the page.'

const INTERRUPTED = 'The call was interrupted. It may or may not have taken effect.'

/** Returns the conversation that the turn answers, or undefined if the turn does not fit the history. */
export async function withTurn(history: readonly UIMessage[], turn: TurnData): Promise<UIMessage[] | undefined> {
  if ('replies' in turn) {
    const last = history.at(-1)
    if (last?.role !== 'assistant' || last.id !== turn.answerId || !last.parts.some(awaitsReply)) return undefined
    const parts = last.parts.map((part) => (awaitsReply(part) ? withReply(part, turn.replies) : part))
    return parts.some(awaitsReply) ? undefined : history.with(-1, { ...last, parts })
  }
  // An edit or a regeneration names a saved message, and discards everything from there on.
  const index = history.findIndex(({ id }) => id === turn.message.id)
  const known = new Set([turn.message.id, turn.answerId, ...(turn.discards ?? [])])
  if (index >= 0 && (history[index]!.role !== 'user' || history.slice(index).some(({ id }) => !known.has(id))))
    return undefined
  const earlier = history.slice(0, index < 0 ? undefined : index)
  const last = earlier.at(-1)
  const closing = last === undefined ? [] : closingOf(last)
  if (closing.length > 0) earlier[earlier.length - 1] = await messageOf([...chunksOf(last!), ...closing])
  return [...earlier, turn.message]
}

function awaitsReply(part: Part): part is ToolPart {
  if (!sdk.isToolUIPart(part)) return false
  return part.state === 'approval-requested' || (part.state === 'input-available' && !part.providerExecuted)
}

function withReply(part: ToolPart, replies: readonly ToolReply[]): Part {
  const reply = replies.find(({ toolCallId }) => toolCallId === part.toolCallId)
  if (reply?.state !== 'approval-responded')
    return (part.state === 'input-available' ? { ...part, ...reply } : part) as Part
  if (part.approval?.id !== reply.approval.id) return part
  return { ...part, state: reply.state, approval: { ...part.approval, ...reply.approval } } as Part
}

/** The chunks that give each unfinished tool call a result. Providers refuse a conversation in which one has none. */
export function closingOf({ parts }: UIMessage): UIMessageChunk[] {
  return parts.filter(sdk.isToolUIPart).flatMap((part): UIMessageChunk[] => {
    const { toolCallId } = part
    const denied = { type: 'tool-output-denied', toolCallId } as const
    const failed = { type: 'tool-output-error', toolCallId, errorText: INTERRUPTED } as const
    switch (part.state) {
      case 'input-streaming':
        return [{ ...failed, type: 'tool-input-error', toolName: sdk.getToolName(part), input: part.input ?? {} }]
      case 'approval-requested':
        return [{ type: 'tool-approval-response', approvalId: part.approval.id, approved: false }, denied]
      case 'approval-responded':
        return [part.approval.approved ? failed : denied]
      case 'input-available':
        return [failed]
      default:
        return part.state === 'output-available' && part.preliminary ? [failed] : []
    }
  })
}

/** Builds the message as a browser does. The first chunk must be a `start` with a `messageId`. */
export async function messageOf(chunks: readonly UIMessageChunk[]): Promise<UIMessage> {
  let message: UIMessage | undefined
  const stream = ReadableStream.from(structuredClone(chunks))
  for await (message of sdk.readUIMessageStream({ stream, terminateOnError: true }));
  return JSON.parse(JSON.stringify(message))
}

/** The inverse of `messageOf()`, for an assistant's message. */
export function chunksOf({ id, metadata, parts }: UIMessage): UIMessageChunk[] {
  const chunks = parts.flatMap((part, index): object[] => {
    if (part.type === 'step-start') return [{ type: 'start-step' }, { type: 'finish-step' }]
    if (sdk.isToolUIPart(part)) return toolChunksOf(part)
    if (part.type !== 'text' && part.type !== 'reasoning') return [part]
    const { type, text, state: _, ...fields } = part
    const id = ('id' in part && part.id) || `saved-${index}`
    return [
      { type: `${type}-start`, id },
      { type: `${type}-delta`, id, delta: text },
      { ...fields, type: `${type}-end`, id }
    ]
  })
  return [{ type: 'start', messageId: id, messageMetadata: metadata }, ...chunks] as UIMessageChunk[]
}

function toolChunksOf(part: ToolPart): object[] {
  const { toolCallId, state, input, approval, providerExecuted, title, toolMetadata } = part
  const dynamic = part.type === 'dynamic-tool' || undefined
  const call = { toolCallId, toolName: sdk.getToolName(part), dynamic, providerExecuted, title, toolMetadata }
  // A `tool-input-available` would make the browser run its own tools again.
  const chunks: object[] = [
    { type: 'tool-input-start', ...call, providerMetadata: part.callProviderMetadata },
    { type: 'tool-input-delta', toolCallId, inputTextDelta: JSON.stringify(input ?? {}) }
  ]
  if (state === 'input-available' || approval !== undefined)
    chunks[1] = { type: 'tool-input-available', ...call, input }
  if (approval !== undefined) {
    const { id: approvalId, approved, reason, requestReason, descriptor, ...fields } = approval
    const request = { ...fields, reason: requestReason, approvalDescriptor: descriptor }
    chunks.push({ type: 'tool-approval-request', toolCallId, approvalId, ...request })
    if (approved !== undefined) chunks.push({ type: 'tool-approval-response', approvalId, approved, reason })
  }
  if (state === 'output-denied') chunks.push({ type: 'tool-output-denied', toolCallId })
  if (part.state === 'output-available' || part.state === 'output-error') {
    const { output, errorText, resultProviderMetadata: providerMetadata } = part
    const preliminary = 'preliminary' in part ? part.preliminary : undefined
    chunks.push({ type: `tool-${state}`, toolCallId, output, errorText, preliminary, providerMetadata })
  }
  return chunks
}

/** The text that a chunk appends to its part, or undefined if it is no delta. */
export function deltaOf(chunk: UIMessageChunk): string | undefined {
  if (chunk.type === 'tool-input-delta') return chunk.inputTextDelta
  return chunk.type === 'text-delta' || chunk.type === 'reasoning-delta' ? chunk.delta : undefined
}
