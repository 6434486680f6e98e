/** Messages of the publish-subscribe protocol. Those that carry publications have handwritten codecs. */

import * as b from '../envelope/control/binary-fields.ts'
import { pack, unpackControl } from '../envelope/messagepack/messagepack.ts'
import type { RetryAdvice } from '../errors.ts'
import { RETRY_ADVICE } from '../jobs/retry-advice.ts'
import { CHANNELS, MAX_HISTORY_RUNS } from './constants.ts'

/** The part that the messages of a batch or a log share. State machines pass it on without decoding it. */
export type { Head } from '../envelope/header/head.ts'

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

const LOG_MARK = b.struct({ run: b.count, sequence: b.count })
export const LOG_HISTORY = b.list(LOG_MARK, MAX_HISTORY_RUNS)

/** The last known entry of one process run in a log. */
export type LogMark = Readonly<b.Infer<typeof LOG_MARK>>

/** One mark for each run, oldest first. */
export type LogHistory = readonly LogMark[]

const CREATION = b.struct({ time: b.count, age: b.count })

/** A subscription's creation in its node's steady time, and its age in ms when that node sent the seek. */
export type Creation = Readonly<b.Infer<typeof CREATION>>

export const LOG_HEADER = b.struct({
  /** Random for each process of the publisher. A subscription continues without a seek only within one session. */
  session: b.count,
  log: b.count,
  /** Whether the log is on disk. */
  isStored: b.flag,
  /** The publisher is stopping, so subscriptions take their backlogs although their queues are full. */
  isEnding: b.flag,
  /** The latest runs of the log. */
  history: LOG_HISTORY
})
export type LogHeader = Readonly<b.Infer<typeof LOG_HEADER>>

export const NOTICE = b.struct({
  id: b.count,
  /**
   * `at`: the cursor was acknowledged up to `after`, and has been sent everything up to `to`. `started` and `diverged`
   * answer a seek, the latter if the log lacks entries that the subscription has seen. The others are gaps, which move
   * the cursor from `after` to `to`.
   */
  kind: b.indexed(['at', 'started', 'diverged', 'evicted', 'retention', 'too-large']),
  after: b.count,
  to: b.count,
  /** The entries in a gap, some of which may not have matched. 0 if unknown. */
  messages: b.count
})
export type CursorNotice = Readonly<b.Infer<typeof NOTICE>>

export const SEEK = b.struct({
  id: b.count,
  /**
   * `position`: after `value` in the log `log`, or at the start of another log. `time` and `sequence`: at `value`.
   * `creation`: where the log ended when the subscription was created.
   */
  start: b.indexed(['position', 'start', 'time', 'sequence', 'creation']),
  value: b.count,
  log: b.count,
  /** What the subscription has seen of that log. */
  history: LOG_HISTORY,
  creation: b.optional(CREATION)
})
/** Moves a cursor. It is the only repair. */
export type Seek = Readonly<b.Infer<typeof SEEK>>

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
