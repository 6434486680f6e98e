/** Encodes and decodes Raft frames. */

import { ByteWriter } from '../envelope/bytes/bytes.ts'
import { MeshError } from '../errors.ts'
import { malformed, Reader } from './bytes.ts'
import { Kind, MAX_BEATS, MAX_GROUP_BYTES, MAX_NUMBER, MAX_SNAPSHOT_BYTES } from './constants.ts'
import {
  boundOfConfiguration,
  boundOfEntries,
  readConfiguration,
  readEntries,
  writeConfiguration,
  writeEntries
} from './entries.ts'
import type { GroupMessage, GroupMessageOf } from './messages.ts'

export type Heartbeat = GroupMessageOf<'heartbeat'>
export type HeartbeatReply = GroupMessageOf<'heartbeat-reply'>
type Single = Exclude<GroupMessage, Heartbeat | HeartbeatReply>

export interface Frame {
  readonly kind: number
  readonly body: Uint8Array
}

/** Upper bound on the size of a message's numeric fields. */
const HEAD_BYTES = 96

const head = (group: string): number => HEAD_BYTES + 3 * group.length

/**
 * Encodes one message. Heartbeats are batched by `encodeHeartbeats` and `encodeHeartbeatReplies`. The body of an append
 * is a view of `reused`, whose earlier content it overwrites.
 */
export function encodeMessage(message: Single, reused?: ByteWriter): Frame {
  const { group, term } = message
  switch (message.kind) {
    case 'append': {
      const { prevIndex, prevTerm, commit, entries } = message
      const writer = reused ?? new ByteWriter(head(group) + boundOfEntries(entries))
      writer.length = 0
      writer.text(group).number(term).number(prevIndex).number(prevTerm).number(commit)
      writeEntries(writer, entries, prevTerm)
      return { kind: Kind.append, body: writer.view() }
    }
    case 'snapshot': {
      const { meta, offset, total, data } = message
      const bound = head(group) + boundOfConfiguration(meta.configuration) + data.byteLength
      const writer = new ByteWriter(bound).text(group).number(term).number(meta.index).number(meta.term)
      writeConfiguration(writer, meta.configuration)
      writer.number(total).number(offset).bytes(data)
      return { kind: Kind.snapshot, body: writer.view() }
    }
    default:
      return encodeSmall(message)
  }
}

function encodeSmall(message: Exclude<Single, { kind: 'append' | 'snapshot' }>): Frame {
  const writer = new ByteWriter(head(message.group)).text(message.group).number(message.term)
  switch (message.kind) {
    case 'append-reply': {
      const { index, rejected } = message
      writer.number(index).number(rejected === undefined ? 0 : 1)
      if (rejected !== undefined) writer.number(rejected.index).number(rejected.term)
      return { kind: Kind.appendReply, body: writer.view() }
    }
    case 'vote':
      writer.number(Number(message.pre)).number(Number(message.force))
      writer.number(message.lastIndex).number(message.lastTerm)
      return { kind: Kind.vote, body: writer.view() }
    case 'vote-reply':
      writer
        .number(Number(message.pre))
        .number(Number(message.granted))
        .number(message.extensionAge ?? 0)
      return { kind: Kind.voteReply, body: writer.view() }
    case 'timeout-now':
      return { kind: Kind.timeoutNow, body: writer.view() }
    case 'snapshot-reply':
      writer.number(message.index).number(message.received)
      return { kind: Kind.snapshotReply, body: writer.view() }
  }
}

/** At most `MAX_BEATS`. */
export function encodeHeartbeats(beats: readonly Heartbeat[]): Frame {
  const writer = writerOf(beats)
  for (const { group, term, commit, round, extendsLease } of beats)
    writer
      .text(group)
      .number(term)
      .number(commit)
      .number(round)
      .number(extendsLease ? 1 : 0)
  return { kind: Kind.heartbeats, body: writer.view() }
}

/** At most `MAX_BEATS`. */
export function encodeHeartbeatReplies(replies: readonly HeartbeatReply[]): Frame {
  const writer = writerOf(replies)
  for (const { group, term, round } of replies) writer.text(group).number(term).number(round)
  return { kind: Kind.heartbeatReplies, body: writer.view() }
}

function writerOf(messages: readonly GroupMessage[]): ByteWriter {
  let bound = 8
  for (const { group } of messages) bound += head(group)
  return new ByteWriter(bound).number(messages.length)
}

/** Command and snapshot data are views of `body`. Throws `ERR_MALFORMED`, or `ERR_PROTOCOL` for an unknown kind. */
export function decodeMessages(kind: number, body: Uint8Array): GroupMessage[] {
  const reader = new Reader(body)
  const messages = readMessages(kind, reader)
  reader.end()
  return messages
}

function readMessages(kind: number, reader: Reader): GroupMessage[] {
  switch (kind) {
    case Kind.heartbeats:
      return readBeats(reader, readHeartbeat)
    case Kind.heartbeatReplies:
      return readBeats(reader, readHeartbeatReply)
    case Kind.append:
      return [readAppend(reader)]
    case Kind.appendReply:
      return [readAppendReply(reader)]
    case Kind.vote:
      return [readVote(reader)]
    case Kind.voteReply:
      return [readVoteReply(reader)]
    case Kind.timeoutNow:
      return [{ ...readHead(reader), kind: 'timeout-now' }]
    case Kind.snapshot:
      return [readSnapshot(reader)]
    case Kind.snapshotReply: {
      const from = readHead(reader)
      return [
        {
          ...from,
          kind: 'snapshot-reply',
          index: reader.number(MAX_NUMBER, 1),
          received: reader.number(MAX_SNAPSHOT_BYTES)
        }
      ]
    }
    default:
      throw new MeshError('ERR_PROTOCOL', `raft frame of unknown kind ${kind}`)
  }
}

/** Leaders and candidates have a term of at least 1. A voter may still be in term 0. */
function readHead(reader: Reader, leastTerm = 1): { group: string; term: number } {
  return { group: reader.text(MAX_GROUP_BYTES), term: reader.number(MAX_NUMBER, leastTerm) }
}

function readBeats<T>(reader: Reader, read: (reader: Reader) => T): T[] {
  const count = reader.number(MAX_BEATS, 1)
  const found: T[] = []
  for (let i = 0; i < count; i++) found.push(read(reader))
  return found
}

function readHeartbeat(reader: Reader): Heartbeat {
  const beat: Heartbeat = { ...readHead(reader), kind: 'heartbeat', commit: reader.number(), round: reader.number() }
  return flag(reader) ? { ...beat, extendsLease: true } : beat
}

function readVoteReply(reader: Reader): GroupMessage {
  const reply = { ...readHead(reader, 0), kind: 'vote-reply', pre: flag(reader), granted: flag(reader) } as const
  const extensionAge = reader.number()
  return extensionAge === 0 ? reply : { ...reply, extensionAge }
}

function readHeartbeatReply(reader: Reader): HeartbeatReply {
  return { ...readHead(reader), kind: 'heartbeat-reply', round: reader.number() }
}

function readAppend(reader: Reader): GroupMessage {
  const from = readHead(reader)
  const prevIndex = reader.number()
  const prevTerm = reader.number(from.term)
  if ((prevIndex === 0) !== (prevTerm === 0)) throw malformed('prevIndex and prevTerm both zero or both positive')
  const commit = reader.number()
  const entries = readEntries(reader, prevIndex, prevTerm, from.term)
  if (prevIndex + entries.length > MAX_NUMBER) throw malformed('fewer entries')
  return { group: from.group, term: from.term, kind: 'append', prevIndex, prevTerm, entries, commit }
}

function readAppendReply(reader: Reader): GroupMessage {
  const from = readHead(reader)
  const index = reader.number()
  const rejected = flag(reader) ? { index: reader.number(), term: reader.number(from.term) } : undefined
  return { group: from.group, term: from.term, kind: 'append-reply', index, rejected }
}

function readVote(reader: Reader): GroupMessage {
  const from = readHead(reader)
  const pre = flag(reader)
  const force = flag(reader)
  return { ...from, kind: 'vote', pre, force, lastIndex: reader.number(), lastTerm: reader.number(from.term) }
}

function readSnapshot(reader: Reader): GroupMessage {
  const from = readHead(reader)
  const index = reader.number(MAX_NUMBER, 1)
  const term = reader.number(from.term, 1)
  const meta = { index, term, configuration: readConfiguration(reader) }
  const total = reader.number(MAX_SNAPSHOT_BYTES)
  const offset = reader.number(total)
  const data = reader.bytes(total - offset)
  if (data.length === 0 && total > 0) throw malformed('a non-empty snapshot chunk')
  return { ...from, kind: 'snapshot', meta, offset, total, data }
}

function flag(reader: Reader): boolean {
  return reader.number(1) === 1
}
