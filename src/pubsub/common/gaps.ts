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
  const problem =
    reason === 'evicted'
      ? `Up to ${messages} replicated publications were evicted before they were read. Read them sooner, or raise limits.topicRetention and limits.topicBytes on the voters.`
      : "The control plane's data was lost or restored from a backup, so replicated publications may be missing or repeated."
  return new MeshError('ERR_GAP', problem, { details: { publisher: REPLICATED_LOG, reason, messages } })
}
