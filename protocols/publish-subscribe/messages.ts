/** Message types of the publish-subscribe protocol. */

/** A message in a batch. The topic is separate, so receivers can filter without decoding. */
export interface BatchMessage {
  topic: string
  /** The encoded message. */
  bytes: Uint8Array
}

/** A signed batch on a broadcast channel. */
export interface Packet {
  /** The signer's PeerId. */
  publisher: string
  /** The publisher's incarnation. Increases with each restart. */
  epoch: number
  /** Wall-clock ms of the publisher when it was signed. */
  time: number
  channel: number
  /** Contiguous from 1 for each publisher, epoch and channel. */
  number: number
  ask: Ask | undefined
  /** Empty in a heartbeat, which only announces the latest number. */
  batch: Uint8Array
}

/** Requests an acknowledgement from `peers`, or from every subscriber if the list is empty. */
export interface Ask {
  token: number
  peers: readonly string[]
}

export interface SignedPacket extends Packet {
  /** The bytes that the signature covers. */
  signed: Uint8Array
  signature: Uint8Array
}

export interface Acknowledgement {
  token: number
  /** Local subscriptions that the batch's messages reached, before their filters. */
  subscribers: number
}

/** A barrier: acknowledged once all earlier frames and the channel's packets up to `number` are delivered. */
export interface Sync {
  token: number
  channel: number
  number: number
}

/** Requests the missing packets `from` to `to`, inclusive. */
export interface Repair {
  epoch: number
  channel: number
  from: number
  to: number
  /** Also requests the packets for other receivers that were broadcast from this time on, by the publisher's clock. */
  since?: number | undefined
}

/** Ends the answer to a repair. Packets that are still missing will not be sent. */
export interface Skip extends Omit<Repair, 'since'> {
  /** How many possibly relevant packets the publisher no longer has. */
  lost: number
}

/** A batch on an at-least-once stream. It is retransmitted until received and retained until taken. */
export interface NumberedBatch {
  /** The publisher's incarnation. */
  epoch: number
  /** Counts the streams that the publisher has begun in this epoch. */
  stream: number
  /** The lowest number that is still kept. */
  lowest: number
  /** Contiguous from 1. A number below `lowest` only requests an acknowledgement. */
  number: number
  /** 0 if no publish acknowledgement is requested. */
  token: number
  /** Epoch of the publisher's log. */
  log: number
  /** The last log sequence number before this incarnation. */
  began: number
  /** Earlier batches cover the matching log entries up to this number. */
  before: number
  /** This batch extends that coverage up to this number. */
  last: number
  /** Identifies the receiver's newest subscription known when the batch was built. */
  interest: number
  /** The messages' log sequence numbers as LEB128 deltas, starting from `before`. */
  numbers: Uint8Array
  batch: Uint8Array
}

/** A cumulative acknowledgement of numbered batches. */
export interface StreamAck {
  epoch: number
  stream: number
  /** All batches up to this number have arrived. */
  received: number
  /** All batches up to this number were accepted by the queues. The rest apply back-pressure. */
  taken: number
}

/** The position at which a log reader starts. */
export type StartPosition =
  /** After `value` in `epoch`, or at the start if the epoch differs. */
  | 'position'
  /** At the oldest retained entry. */
  | 'start'
  /** After the newest entry. */
  | 'now'
  /** At the first entry published at or after `value`, in the publisher's wall-clock ms. */
  | 'time'
  /** At the number `value`. */
  | 'sequence'
  /** Grants more credit to an open reader that has received everything up to `value`. */
  | 'more'
  /** Requests the available range without opening a reader. */
  | 'digest'

/** Opens a log reader or grants it more credit. */
export interface Fetch {
  /** Reader id, chosen by the subscriber. */
  reader: number
  /** Incremented whenever the reader is reopened. 0 closes it. */
  turn: number
  /** Empty for the peer's own log. Otherwise selects its replica of that publisher's log. */
  publisher: string
  pattern: string
  beginning: StartPosition
  epoch: number
  value: number
  /** Cumulative credit for this turn, in messages and bytes. */
  messages: number
  bytes: number
}

/** A publication in a log. `time` is wall-clock ms. */
export interface LogEntry {
  readonly sequence: number
  readonly time: number
  readonly topic: string
  readonly bytes: Uint8Array
}

/** A log entry on disk. */
export interface LogRecord extends LogEntry {
  /** The random id of the process run that wrote it. Absent in records of version 0.1.0, which count as run 0. */
  readonly run?: number
  /**
   * 0 if later records may use this one's topic and head. Above 0, it uses those of the record that many numbers back:
   * `topic` is empty and `bytes` are the rest of the message. Requires `run`.
   */
  readonly distance?: number | undefined
}

/** The last known entry of one process run in a log. */
export interface LogMark {
  readonly run: number
  readonly sequence: number
}

/** One mark for each run, oldest first. */
export type LogHistory = readonly LogMark[]

/** All matching log entries in (`after`, `to`]. */
export interface Entries {
  reader: number
  /** 0: no such reader is open here. */
  turn: number
  epoch: number
  /** The oldest retained number, or `last + 1` if the log is empty. */
  first: number
  /** The newest number in the log. */
  last: number
  after: number
  to: number
  entries: LogEntry[]
  /** The latest runs of the log. Only in `markedEntries`. */
  history?: LogHistory
  /** The log lacks entries that the reader's history covers. Only in `markedEntries`. */
  diverged?: boolean
}

/** The log of a publisher that is gone, and the position at which a subscriber began to read it. */
export interface DepartedLog {
  publisher: string
  epoch: number
  sequence: number
}

export interface DepartedLogs {
  reader: number
  logs: DepartedLog[]
}

export type QueueOutcome = 'done' | 'returned' | 'failed' | 'declined' | 'held' | 'interrupted'

export interface AssignedMessage {
  /** Identifies this assignment. A message that is assigned again gets a new tag. */
  readonly tag: number
  /** The earlier attempts that may have started. A peer before version 3 knows only 0 and 1. */
  readonly redeliveries: number
  readonly topic: string
  readonly bytes: Uint8Array
}

/** From a publisher to one member of a queue group. */
export interface QueueAssignment {
  /** Random for each run of the publisher. Tags and rounds are comparable only within a session. */
  readonly session: number
  readonly member: number
  /** Rises with every assignment except `empty`. */
  readonly round: number
  readonly mode: 'work' | 'empty' | 'probe' | 'handover'
  readonly messages: readonly AssignedMessage[]
}

/** From a member of a queue group to a publisher. */
export interface QueueReport {
  readonly session: number
  readonly member: number
  /** The latest round that the member has received. */
  readonly round: number
  /** `unread`: no loop reads the member. It is sent only to publishers of queue group version 2. */
  readonly state: 'active' | 'draining' | 'closed' | 'unread'
  /** The number of messages requested; 0 if the report is not a request. */
  readonly want: number
  /** Whether `outcomes` lists every message that the member holds. */
  readonly complete: boolean
  readonly outcomes: readonly (readonly [tag: number, outcome: QueueOutcome])[]
}

/** The text form of a history, which a fetch carries in place of its pattern. */
export function formatHistory(history: LogHistory): string {
  return history.map(({ run, sequence }) => `${run.toString(36)}.${sequence.toString(36)}`).join()
}
