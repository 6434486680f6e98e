import { ByteReader, ByteWriter } from '../envelope/bytes.ts'
import { MAX_TOPIC_BYTES } from './constants.ts'

// Each of these is written as its index.
const MODES = ['work', 'empty', 'probe', 'handover'] as const
const STATES = ['active', 'draining', 'closed'] as const
const OUTCOMES = ['done', 'returned', 'failed', 'declined', 'held'] as const

export type QueueOutcome = (typeof OUTCOMES)[number]

export interface AssignedMessage {
  /** Identifies this assignment. A message that is assigned again gets a new tag. */
  readonly tag: number
  readonly redelivered: boolean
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
  readonly mode: (typeof MODES)[number]
  readonly messages: readonly AssignedMessage[]
}

/** From a member of a queue group to a publisher. */
export interface QueueReport {
  readonly session: number
  readonly member: number
  /** The latest round that the member has received. */
  readonly round: number
  readonly state: (typeof STATES)[number]
  /** The number of messages requested; 0 if the report is not a request. */
  readonly want: number
  /** Whether `outcomes` lists every message that the member holds. */
  readonly complete: boolean
  readonly outcomes: readonly (readonly [tag: number, outcome: QueueOutcome])[]
}

export function encodeAssignment({ session, member, round, mode, messages }: QueueAssignment): Uint8Array {
  const writer = new ByteWriter(512).number(session).number(member).number(round).number(MODES.indexOf(mode))
  for (const { tag, redelivered, topic, bytes } of messages) {
    writer.number(tag).number(Number(redelivered)).text(topic).bytes(bytes)
  }
  return writer.finish()
}

/** Copies the messages out of `body`. Throws `ERR_MALFORMED`. */
export function decodeAssignment(body: Uint8Array): QueueAssignment {
  const reader = new ByteReader(body)
  const [session, member, round] = [reader.number(), reader.number(), reader.number()]
  const mode = MODES[reader.number(MODES.length - 1)]!
  const messages: AssignedMessage[] = []
  while (!reader.done) {
    messages.push({
      tag: reader.number(),
      redelivered: reader.number(1) === 1,
      topic: reader.text(MAX_TOPIC_BYTES),
      bytes: new Uint8Array(reader.bytes(body.length))
    })
  }
  return { session, member, round, mode, messages }
}

export function encodeReport({ session, member, round, state, want, complete, outcomes }: QueueReport): Uint8Array {
  const writer = new ByteWriter(64).number(session).number(member).number(round)
  writer.number(STATES.indexOf(state)).number(want).number(Number(complete))
  for (const [tag, outcome] of outcomes) writer.number(tag).number(OUTCOMES.indexOf(outcome))
  return writer.finish()
}

/** Throws `ERR_MALFORMED`. */
export function decodeReport(body: Uint8Array): QueueReport {
  const reader = new ByteReader(body)
  const [session, member, round] = [reader.number(), reader.number(), reader.number()]
  const state = STATES[reader.number(STATES.length - 1)]!
  const [want, complete] = [reader.number(), reader.number(1) === 1]
  const outcomes: [number, QueueOutcome][] = []
  while (!reader.done) outcomes.push([reader.number(), OUTCOMES[reader.number(OUTCOMES.length - 1)]!])
  return { session, member, round, state, want, complete, outcomes }
}
