/** Errors and events for messages that a subscription can no longer get. */

import { MeshError } from '../../../protocols/errors.ts'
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
