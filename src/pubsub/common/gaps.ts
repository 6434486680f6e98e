/** Errors and events for messages that a subscription can no longer get. */

import { MeshError } from '../../../protocols/errors.ts'
import { REPLICATED_LOG } from '../../../protocols/replicated-topics/constants.ts'
import type { Gap } from '../../../protocols/replicated-topics/messages.ts'
import type { Missing } from '../../consensus/total-order/core/sequence-cursor.ts'
import { keyOf, topicOf } from '../../consensus/total-order/sequences.ts'
import type { OrderedEvent } from './ordered-types.ts'

/** The error for a gap in a publisher's messages. */
export function missing(publisher: string, what: string, details: Record<string, unknown>): MeshError {
  return new MeshError('ERR_GAP', `Messages from publisher ${publisher} are missing: ${what}.`, {
    details: { publisher, ...details }
  })
}

const EXPLANATIONS = {
  'log-replaced': 'its log was replaced or restored before it had been read to the end',
  'publisher-gone': 'it is gone, and has not returned with its log',
  evicted: 'its log gave them up before they were read',
  retention: 'its log no longer held them when the two nodes met',
  'too-large': 'they exceed the limits of this node (limits.messageBytes or limits.decodedBytes)',
  malformed: 'they could not be decoded',
  'view-full': 'its membership view or that of this node has no room for the other (limits.members)',
  unreachable: 'it is outside the membership view and could not be dialled',
  'backlog-full': 'the backlog of the queue group was full',
  'no-members': 'the queue group had no member for too long',
  closed: 'the node or member that held them stopped before they were read'
} as const

/** The value of `details.reason` in an `ERR_GAP`. */
export type GapReason = keyof typeof EXPLANATIONS

/** `messages` is 0 if their number is unknown. */
export function missingFor(publisher: string, reason: GapReason, messages: number): MeshError {
  const what = messages > 0 ? `${EXPLANATIONS[reason]} (count: ${messages})` : EXPLANATIONS[reason]
  return missing(publisher, what, { reason, ...(messages > 0 && { messages }) })
}

/** The error for a total-order log that no longer continues a stored position. */
export function rewoundError(group: string): MeshError {
  const message = `The log of group "${group}" was replaced or restored. Publications after the stored position may be lost.`
  return new MeshError('ERR_GAP', message, { details: { group, reason: 'log-replaced' } })
}

/** The event for a gap in a total-order sequence. */
export function gapEvent(group: string, { sequence, from, to }: Missing, owner: string, pattern: string): OrderedEvent {
  const topic = topicOf(sequence)
  const key = topic === undefined ? keyOf(sequence) : undefined
  return { kind: 'sequence-gap', group, topic, key, from, to, owner, pattern }
}

/** The error for a gap in a total-order sequence. */
export function gapError(group: string, { sequence, from, to }: Missing): MeshError {
  const topic = topicOf(sequence)
  const what = topic === undefined ? { key: keyOf(sequence) } : { topic }
  const numbers = from === undefined ? `up to ${to}` : `${from} to ${to}`
  return new MeshError('ERR_GAP', `Group "${group}" no longer retains sequence numbers ${numbers}.`, {
    details: { group, ...what, from, to }
  })
}

/** The error for a gap in the replicated publications. */
export function replicatedGapError({ reason, messages }: Gap): MeshError {
  const problem = {
    evicted: `Up to ${messages} replicated publications were evicted before they were read. Read them sooner, or raise limits.topicRetention and limits.topicBytes on the voters.`,
    lost: `Up to ${messages} replicated publications are lost on every voter, after damage to a disk or a recovery.`,
    'no-members': `Up to ${messages} replicated publications were dropped, because the queue group had no member for too long. Use durable: 'replicated' to keep them.`,
    'late-member': `Up to ${messages} replicated publications were stored while this member could not reach the voters, and a newer member has started the group after them.`,
    replaced:
      "The control plane's data was lost, recovered or restored from a backup, so replicated publications may be missing or repeated."
  }[reason]
  return new MeshError('ERR_GAP', problem, { details: { publisher: REPLICATED_LOG, reason, messages } })
}
