import type { Template } from '../messaging/options/templates.ts'

/** Events about messages that were lost or could not be delivered. */
export type DeliveryEvent =
  /** At-most-once messages were lost on this node. `code` and `message` give the reason. */
  | { kind: 'dropped'; agent: string; peer: string; code: string; message: string; count: number; uncertain?: true }
  /** An accepted message failed permanently. If `kept`, it is in `node.deadLetters` under `id`. */
  | { kind: 'dead-letter'; id: string; agent: string; code: string; message: string; attempts: number; kept: boolean }
  /** `deadLetters.list()` has left out the dead letters that the control plane keeps. */
  | { kind: 'dead-letters-incomplete'; code: string; message: string }
  /** A dead letter was evicted because `limits.deadLetters` was reached, or the control plane's room for them. */
  | { kind: 'dead-letter-dropped'; id: string; agent: string; reason: 'full' }
  /** A stored message cannot be decoded. It remains in the store. */
  | { kind: 'record-unreadable'; record: string; code: string; message: string }
  | JobsWaitingEvent
  | SequenceResetEvent
  | SendersForgottenEvent
  | SchedulerEvent

export type SchedulerEvent =
  /** Scheduled messages to `agent` were lost: the node stopped, or an at-most-once message could not be sent. */
  | { kind: 'scheduled-dropped'; agent: string; count: number; code: string; message: string }
  /** Durable messages are due, but the disk fails. They stay scheduled and are retried every second. */
  | { kind: 'scheduled-stalled'; code: string; message: string }

/** This node deleted its records of the messages that it has handled for the least recently active senders. */
export interface SendersForgottenEvent {
  kind: 'senders-forgotten'
  count: number
}

/**
 * The peer has received messages from another copy of this data folder, or has deleted its oldest records of senders.
 * This node started a new sequence for it.
 */
export interface SequenceResetEvent {
  kind: 'sequence-reset'
  peer: string
  message: string
}

/** Why jobs wait at their sender. */
export type WaitReason = 'busy' | 'delay' | 'no-worker' | 'no-handler' | 'unreachable' | 'worker-lost' | 'failing'

/** Jobs have waited for a second without a worker that could take them or in a failing pool, or for a minute behind busy workers. */
export interface JobsWaitingEvent {
  kind: 'jobs-waiting'
  agent: string
  type: string
  reason: Exclude<WaitReason, 'delay'>
  count: number
  /** The only node that may take them, if there is one. */
  peer: string | undefined
  /** For `failing`: the only tenant whose jobs are held. */
  tenant?: string
  message: string
}

const WAIT_MESSAGES: Readonly<Record<JobsWaitingEvent['reason'], string>> = {
  busy: 'All workers are busy. Add workers or raise their concurrency.',
  'no-worker':
    'No matching instance of the agent is running. Start one. Jobs that are not durable fail after a minute.',
  'no-handler':
    'No instance of the agent handles this type. Check the type, use request() for a `handle` handler, or deploy a worker that handles it.',
  unreachable: 'The workers cannot be reached or take no jobs. The jobs continue when one recovers.',
  'worker-lost': 'The worker of an exactly-once message is gone and may have handled it, so no other worker gets it.',
  failing:
    'Every recent job of this type has failed. About one job a second runs until one succeeds. Check the errors of the workers.'
}

/** A replicated job never fails for want of a worker within a minute, and a `handle` handler can run it. */
const REPLICATED_WAIT_MESSAGES: typeof WAIT_MESSAGES = {
  ...WAIT_MESSAGES,
  'no-worker': 'No matching instance of the agent is running. Its replicated jobs wait for one until their ttl.',
  'no-handler':
    'No instance of the agent handles this type. Its replicated jobs wait for one until their ttl. Check their `type`, or deploy a worker that handles it.'
}

/** Narrows an event with the reason `failing` to one tenant. */
export function ofTenant(event: JobsWaitingEvent, tenant: string): JobsWaitingEvent {
  const message = event.message.replace('of this type', 'of this type and tenant')
  return { ...event, tenant, message }
}

export function jobsWaiting(
  { name: agent, operation: { type }, attributes }: Pick<Template, 'name' | 'operation' | 'attributes'>,
  reason: JobsWaitingEvent['reason'],
  count: number,
  peer?: string
): JobsWaitingEvent {
  const messages = attributes.guarantee?.job === undefined ? WAIT_MESSAGES : REPLICATED_WAIT_MESSAGES
  return { kind: 'jobs-waiting', agent, type, reason, count, peer, message: messages[reason] }
}
