import type { ByteWriter } from '../envelope/bytes/bytes.ts'
import { malformed, type Reader } from './bytes.ts'
import { MAX_COMMAND_BYTES, MAX_MEMBERS, MAX_NUMBER, MAX_PEER_BYTES } from './constants.ts'
import type { Configuration, Entry, EntryContent } from './messages.ts'

/** Encoding of Raft log entries and configurations, shared by the wire and the disk. */

const Content = { command: 0, empty: 1, configuration: 2 } as const

/** Upper bound on the encoded size. */
export function boundOfConfiguration({ voters, outgoing, learners }: Configuration): number {
  let bound = 6
  for (const ids of [voters, outgoing, learners]) for (const id of ids) bound += 2 + 3 * id.length
  return bound
}

/** Upper bound on the encoded size. */
export function boundOfEntries(entries: readonly Entry[]): number {
  let bound = 8
  for (const entry of entries) {
    bound += 16
    if (entry.kind === 'command') bound += entry.data.byteLength
    else if (entry.kind === 'configuration') bound += boundOfConfiguration(entry.configuration)
  }
  return bound
}

export function writeConfiguration(writer: ByteWriter, { voters, outgoing, learners }: Configuration): void {
  for (const ids of [voters, outgoing, learners]) {
    writer.number(ids.length)
    for (const id of ids) writer.text(id)
  }
}

/** Requires `least` voters. Rejects duplicates within a list, and learners that are also voters. */
export function readConfiguration(reader: Reader, least = 1): Configuration {
  const voters = readIds(reader, least)
  const outgoing = readIds(reader, 0)
  const learners = readIds(reader, 0)
  if (learners.some((id) => voters.includes(id))) throw malformed('disjoint voters and learners')
  return { voters, outgoing, learners }
}

function readIds(reader: Reader, least: number): string[] {
  const count = reader.number(MAX_MEMBERS, least)
  const ids: string[] = []
  for (let i = 0; i < count; i++) ids.push(reader.text(MAX_PEER_BYTES))
  if (new Set(ids).size !== count) throw malformed('distinct members')
  return ids
}

/** Terms are delta-encoded. Indexes are consecutive and therefore omitted. */
export function writeEntries(writer: ByteWriter, entries: readonly Entry[], prevTerm: number): void {
  writer.number(entries.length)
  let before = prevTerm
  for (const entry of entries) {
    writer.number(entry.term - before).number(Content[entry.kind])
    before = entry.term
    if (entry.kind === 'command') writer.bytes(entry.data)
    else if (entry.kind === 'configuration') writeConfiguration(writer, entry.configuration)
  }
}

/** Command data are views of the input. Terms must not decrease or exceed `term`. */
export function readEntries(reader: Reader, prevIndex: number, prevTerm: number, term = MAX_NUMBER): Entry[] {
  // Each entry takes at least two bytes.
  const count = reader.number(Math.floor(reader.left / 2))
  const entries: Entry[] = []
  let before = prevTerm
  for (let i = 1; i <= count; i++) {
    before += reader.number()
    if (before < 1 || before > term) throw malformed("entry terms between 1 and the message's term")
    entries.push({ index: prevIndex + i, term: before, ...readContent(reader) })
  }
  return entries
}

function readContent(reader: Reader): EntryContent {
  switch (reader.number(Content.configuration)) {
    case Content.command:
      return { kind: 'command', data: reader.bytes(MAX_COMMAND_BYTES) }
    case Content.empty:
      return { kind: 'empty' }
    default:
      return { kind: 'configuration', configuration: readConfiguration(reader) }
  }
}
