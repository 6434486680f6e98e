/** Events about messages that were lost or could not be delivered. */
export type DeliveryEvent =
  /** At-most-once messages were lost on this node. `code` and `message` give the reason. */
  | { kind: 'dropped'; agent: string; peer: string; code: string; message: string; count: number }
  /** An accepted message failed permanently. If `kept`, it is in `node.deadLetters` under `id`. */
  | { kind: 'dead-letter'; id: string; agent: string; code: string; message: string; attempts: number; kept: boolean }
  /** The oldest dead letter was evicted because `limits.deadLetters` was reached. */
  | { kind: 'dead-letter-dropped'; id: string; agent: string; reason: 'full' }
  /** Caller-supplied ids were evicted early because `limits.sentIds` was reached. */
  | { kind: 'ids-forgotten'; count: number }
  /** A stored message cannot be decoded. It remains in the store. */
  | { kind: 'record-unreadable'; record: string; code: string; message: string }
  | SequenceResetEvent
  | SchedulerEvent

export type SchedulerEvent =
  /** Scheduled messages to `agent` were lost: the node stopped, or an at-most-once message could not be sent. */
  | { kind: 'scheduled-dropped'; agent: string; count: number; code: string; message: string }
  /** Durable messages are due, but the disk fails. They stay scheduled and are retried every second. */
  | { kind: 'scheduled-stalled'; code: string; message: string }

/** The peer has received messages from another copy of this data folder. This node started a new sequence for it. */
export interface SequenceResetEvent {
  kind: 'sequence-reset'
  peer: string
  message: string
}
