/** Messages of the publish-subscribe protocol. Those that carry publications have handwritten codecs. */

import * as b from '../envelope/control/binary-fields.ts'
import { pack, unpackControl } from '../envelope/messagepack/messagepack.ts'
import type { RetryAdvice } from '../errors.ts'
import { RETRY_ADVICE } from '../jobs/retry-advice.ts'
import { CHANNELS, MAX_DEPARTED, MAX_HISTORY_RUNS, MAX_PEER_BYTES, MAX_TOPIC_BYTES } from './constants.ts'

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

export const ACKNOWLEDGEMENT = b.struct({
  token: b.count,
  /** Local subscriptions that the batch's messages reached, before their filters. */
  subscribers: b.count
})

/** A barrier: acknowledged once all earlier frames and the channel's packets up to `number` are delivered. */
export const SYNC = b.struct({ token: b.count, channel: b.integer(0, CHANNELS - 1), number: b.count })

/** Requests the missing packets `from` to `to`, inclusive. */
export interface Repair {
  epoch: number
  channel: number
  from: number
  to: number
  /** Also requests the packets for other receivers that were broadcast from this steady time of the requester on. */
  joined?: number | undefined
  /**
   * Allows an answer beyond the range, from this number on. It is below `from` if the requester has guessed its start.
   * Requires `joined`.
   */
  earliest?: number | undefined
}

/** Ends the answer to a repair. Packets that are still missing will not be sent. */
export interface Skip extends Omit<Repair, 'joined' | 'earliest'> {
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

export const STREAM_ACK = b.struct({
  epoch: b.count,
  stream: b.count,
  /** All batches up to this number have arrived. */
  received: b.count,
  /** All batches up to this number were accepted by the queues. The rest apply back-pressure. */
  taken: b.count
})

/** A cumulative acknowledgement of numbered batches. */
export type StreamAck = b.Infer<typeof STREAM_ACK>

const START_POSITION = b.indexed([
  /** After `value` in `epoch`, or at the start if the epoch differs. */
  'position',
  /** At the oldest retained entry. */
  'start',
  /** After the newest entry. */
  'now',
  /** At the first entry published at or after `value`, in the publisher's wall-clock ms. */
  'time',
  /** At the number `value`. */
  'sequence',
  /** Grants more credit to an open reader that has received everything up to `value`. */
  'more',
  /** Requests the available range without opening a reader. */
  'digest'
])

/** The position at which a log reader starts. */
export type StartPosition = b.Infer<typeof START_POSITION>

const LOG_MARK = b.struct({ run: b.count, sequence: b.count })
export const LOG_HISTORY = b.list(LOG_MARK, MAX_HISTORY_RUNS)

/** The last known entry of one process run in a log. */
export type LogMark = Readonly<b.Infer<typeof LOG_MARK>>

/** One mark for each run, oldest first. */
export type LogHistory = readonly LogMark[]

const CREATION = b.struct({ time: b.count, age: b.count })

/** A subscription's creation in its node's steady time, and its age in ms when that node sent the fetch. */
export type Creation = Readonly<b.Infer<typeof CREATION>>

export const FETCH = b.struct({
  /** Reader id, chosen by the subscriber. */
  reader: b.count,
  /** Incremented whenever the reader is reopened. 0 closes it. */
  turn: b.count,
  /** Empty for the peer's own log. Otherwise selects its replica of that publisher's log. */
  publisher: b.text(MAX_PEER_BYTES),
  pattern: b.text(MAX_TOPIC_BYTES),
  beginning: START_POSITION,
  epoch: b.count,
  value: b.count,
  /** Cumulative credit since the reader was last opened, in messages and bytes. */
  messages: b.count,
  bytes: b.count,
  /** What the reader has seen of the log. With it, the answers have the log's history. */
  history: b.optional(LOG_HISTORY),
  /** The source leaves out the entries before it. */
  creation: b.optional(CREATION)
})

/** Opens a log reader or grants it more credit. */
export type Fetch = b.Infer<typeof FETCH>

/** A publication in a log. `time` is wall-clock ms. */
export interface LogEntry {
  readonly sequence: number
  readonly time: number
  readonly topic: string
  readonly bytes: Uint8Array
}

/** A log entry on disk. */
export interface LogRecord extends LogEntry {
  /** The random id of the process run that wrote it. Absent in records of release 0.1.0, which count as run 0. */
  readonly run?: number
  /**
   * 0 if later records may use this one's topic and head. Above 0, it uses those of the record that many numbers back:
   * `topic` is empty and `bytes` are the rest of the message. Requires `run`.
   */
  readonly distance?: number | undefined
}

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
  /** The latest runs of the log, if the reader has sent its own and the source knows them. */
  history?: LogHistory | undefined
  /** The log lacks entries that the reader's history covers. */
  diverged: boolean
}

const DEPARTED_LOG = b.struct({ publisher: b.text(MAX_PEER_BYTES), epoch: b.count, sequence: b.count })
export const DEPARTED_LOGS = b.struct({ reader: b.count, logs: b.array(DEPARTED_LOG, MAX_DEPARTED) })

/** The log of a publisher that is gone, and the position at which a subscriber began to read it. */
export type DepartedLog = b.Infer<typeof DEPARTED_LOG>
export type DepartedLogs = b.Infer<typeof DEPARTED_LOGS>

const QUEUE_OUTCOME = b.indexed(['done', 'returned', 'failed', 'declined', 'held', 'interrupted', 'advised'])

export type QueueOutcome = Exclude<b.Infer<typeof QUEUE_OUTCOME>, 'advised'>

/** The outcome of the message with this tag. Only `failed` has advice. */
export type TaggedOutcome = readonly [tag: number, outcome: QueueOutcome, advice?: RetryAdvice]

const MAX_ADVICE_BYTES = 1_024

/** `advised` stands for `failed`, and is followed by the advice. */
const TAGGED_OUTCOME: b.BinaryField<TaggedOutcome> = {
  read(input) {
    const [tag, outcome] = [b.count.read(input), QUEUE_OUTCOME.read(input)]
    if (outcome !== 'advised') return [tag, outcome]
    return [tag, 'failed', RETRY_ADVICE.decode(unpackControl(input.bytes(MAX_ADVICE_BYTES))) ?? {}]
  },
  write(out, [tag, outcome, advice]) {
    b.count.write(out, tag)
    QUEUE_OUTCOME.write(out, advice === undefined ? outcome : 'advised')
    if (advice !== undefined) out.bytes(pack(RETRY_ADVICE.encode(advice)))
  }
}

export interface AssignedMessage {
  /** Set for an orphan: a message that the sender passes on for a publisher that has ended. */
  readonly publisher?: string
  /** Identifies this assignment. A message that is assigned again gets a new tag. */
  readonly tag: number
  /** The earlier attempts that may have started. */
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

export const QUEUE_REPORT = b.struct({
  session: b.count,
  member: b.count,
  /** The latest round that the member has received. */
  round: b.count,
  /** `unread`: no loop reads the member. */
  state: b.indexed(['active', 'draining', 'closed', 'unread']),
  /** The number of messages requested; 0 if the report is not a request. */
  want: b.count,
  /** Whether `outcomes` lists every message that the member holds. */
  complete: b.flag,
  outcomes: b.repeated(TAGGED_OUTCOME)
})

/** From a member of a queue group to a publisher. */
export type QueueReport = Readonly<b.Infer<typeof QUEUE_REPORT>>

export interface WaitProbe {
  /** What the sender waits for: its stream's window, link credit, a queue group's members, or work for its agent. */
  via: 'stream' | 'link' | 'queue' | 'agent'
  /** The name of that queue group or agent. */
  name: string
  /** The sender's number for the blocked publications, which a pass repeats. */
  waiter: number
  /** With `agent`: publications that were blocked more than this many ms ago are not waited for. */
  maxAge: number
  /** The node and the consumer that started the probe. Empty and 0 if a waiter did. */
  initiator: string
  consumer: number
  /** Tells the initiator's probes apart. */
  serial: number
  /** The room that the initiating consumer had left. */
  room: number
  /** Whether some wait on the path is not certain. */
  presumed: boolean
}

export interface WaitPass {
  waiter: number
  reason: 'progress' | 'cycle' | 'exhausted'
  bytes: number
}
