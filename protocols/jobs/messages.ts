/** Types of the jobs protocol. */

/** The handler that a message or request needs. */
export interface Operation {
  readonly type: string
  readonly id: number
  /** The id of the catch-all handler of the same kind. */
  readonly catchAll: number
  /** The id of the other kind of handler for the same type. */
  readonly counterpart: number
  /** The ids of further handlers that will do. */
  readonly alternatives?: readonly number[] | undefined
}

/** What the sender knew about an attempt when it ended. */
export type RunState =
  /** The job never left this node. */
  | 'unsent'
  /** The job was sent, and the worker has reported nothing. */
  | 'sent'
  /** The job went by datagram or to a host that is not a node, so only its outcome is reported. */
  | 'unreported'
  | 'queued'
  | 'running'
  /** The worker has withdrawn its start report. */
  | 'stopped'

/** The state of one node's handlers for an agent and type. */
export interface HandlerReport {
  /** The jobs that are running or queued. */
  readonly held: number
  /** How many jobs can run at once. */
  readonly slots: number
  /** How long a job occupies its slot, in ms. Absent until that is known. */
  readonly run?: number | undefined
  /** How long a job blocks the event loop, in ms. */
  readonly block: number
}
