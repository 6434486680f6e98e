/** The calls of replicated topics, and their bodies. */

import { ByteReader, ByteWriter } from '../envelope/bytes.ts'
import { MAX_PAGES } from '../paged-groups/constants.ts'
import { counts, isCount, isFlag, isText, malformed, optional } from '../paged-groups/fields.ts'
import type { CallProtocol } from '../paged-groups/messages.ts'
import { BatchWriter, readBatch } from '../publish-subscribe/codec.ts'
import { MAX_PEER_BYTES, MAX_TOPIC_BYTES } from '../publish-subscribe/constants.ts'
import { MAX_ENTRIES, MAX_ITEMS, MAX_REASON_LENGTH, MAX_WATCHED, REPLICATED_TOPICS } from './constants.ts'
import { readChanges, readList, writeChanges, writeList } from './fields.ts'
import type { Call, Cursor, EntryChange, MemberReport, StoredPublication, WatchedPattern } from './messages.ts'

/** A name of 128 characters. */
const isName = (value: unknown): boolean => typeof value === 'string' && value.length <= 128
const isString = (value: unknown): boolean => typeof value === 'string'
export const isAgent = (value: unknown): boolean => typeof value === 'string' && value.length <= 255
const isReason = (value: unknown): boolean => typeof value === 'string' && value.length <= MAX_REASON_LENGTH
const isQueue = (value: unknown): boolean => value !== '' && isName(value)

const CONSUMER = { agent: isAgent, name: isName, pattern: isText, queue: optional(isQueue) }
const SUBSCRIPTION = { agent: isAgent, name: isName, pattern: isText, member: isCount }
const QUEUE_MEMBER = { ...SUBSCRIPTION, queue: isQueue }

export const TOPIC_CALLS: CallProtocol<Call> = {
  id: REPLICATED_TOPICS,
  subject: 'replicated topics',
  outside: [],
  fields: {
    pages: { pages: counts(1, MAX_PAGES) },
    publish: { session: isCount, serial: isCount },
    replay: { session: isCount, publisher: isName, queue: isQueue },
    letters: { after: isCount, queue: optional(isString), id: optional(isString) },
    letter: {
      ...CONSUMER,
      member: isCount,
      after: isCount,
      run: isCount,
      code: isName,
      reason: isReason,
      attempts: isCount
    },
    settle: { letter: isCount, replay: isFlag },
    locate: { time: optional(isCount), sequence: optional(isCount), owed: optional(isFlag) },
    fetch: {
      pattern: isText,
      after: isCount,
      run: isCount,
      since: optional(isCount),
      agent: optional(isAgent),
      name: optional(isName),
      messages: isCount,
      bytes: isCount
    },
    watch: {},
    hold: { ...SUBSCRIPTION, generation: optional(isCount) },
    save: SUBSCRIPTION,
    pull: {
      ...QUEUE_MEMBER,
      after: optional(isCount),
      run: optional(isCount),
      since: optional(isCount),
      durable: isFlag,
      acknowledges: isFlag,
      session: isCount,
      serial: isCount
    },
    report: QUEUE_MEMBER,
    positions: { after: optional(isString) },
    declare: { ...CONSUMER, after: optional(isCount), since: optional(isCount) },
    delete: CONSUMER,
    skipped: { ...CONSUMER, after: isCount },
    release: { ...SUBSCRIPTION, queue: optional(isQueue), forget: isFlag }
  }
}

/** In place of a causal stamp, it marks a publication that has its caller's own id. */
export const OWN_ID: Uint8Array = Uint8Array.of(1)

/** Consecutive publications of one stored batch share their publisher, time and first sequence number. */
export function encodePublications(publications: readonly StoredPublication[]): Uint8Array {
  const out = new ByteWriter(publications.reduce((sum, { bytes }) => sum + bytes.length + 8, 256))
  const batch = new BatchWriter({ compact: true })
  for (let at = 0; at < publications.length; ) {
    const { publisher, time, sequence: first } = publications[at]!
    for (let next = first; at < publications.length; at++, next++) {
      const one = publications[at]!
      if (one.sequence !== next || one.time !== time || one.publisher !== publisher) break
      batch.add(one.topic, one.bytes)
    }
    out.text(publisher).number(time).number(first).bytes(batch.take())
  }
  return out.view()
}

/** The messages may be views of `encoded`. Throws `ERR_MALFORMED`. */
export function decodePublications(encoded: Uint8Array): StoredPublication[] {
  const input = new ByteReader(encoded)
  const publications: StoredPublication[] = []
  while (!input.done) {
    const [publisher, time] = [input.text(MAX_PEER_BYTES), input.number()]
    let sequence = input.number()
    readBatch(input.bytes(input.left), (topic, bytes) => {
      if (publications.push({ sequence: sequence++, time, publisher, topic, bytes }) > MAX_ITEMS)
        throw malformed(`at most ${MAX_ITEMS} publications`)
    })
  }
  return publications
}

export function encodeWatched(patterns: readonly WatchedPattern[]): Uint8Array {
  const out = new ByteWriter()
  writeList(out, patterns, ({ pattern, after, run }) => out.text(pattern).number(after).number(run))
  return out.view()
}

/** Throws `ERR_MALFORMED`. */
export function decodeWatched(body: Uint8Array): WatchedPattern[] {
  const input = new ByteReader(body)
  const patterns = readList(input, () => ({ pattern: input.text(MAX_TOPIC_BYTES), ...readCursor(input) }), MAX_WATCHED)
  input.end()
  return patterns
}

export function encodeEntries(changes: Iterable<EntryChange>): Uint8Array {
  const out = new ByteWriter()
  writeChanges(out, changes)
  return out.view()
}

/** Throws `ERR_MALFORMED`. */
export function decodeEntries(body: Uint8Array): EntryChange[] {
  const input = new ByteReader(body)
  const changes = readChanges(input, MAX_ENTRIES)
  input.end()
  return changes
}

export function encodeMemberReport({ session, seenGap, reports, held, done }: MemberReport): Uint8Array {
  const out = new ByteWriter().number(session).number(seenGap)
  writeList(out, reports, (report) => out.bytes(report))
  for (const list of [held, done]) writeList(out, list, ({ after, run }) => out.number(after).number(run))
  return out.view()
}

/** Throws `ERR_MALFORMED`. */
export function decodeMemberReport(body: Uint8Array): MemberReport {
  const input = new ByteReader(body)
  const cursors = (): Cursor[] => readList(input, () => readCursor(input), MAX_ITEMS)
  const report = {
    session: input.number(),
    seenGap: input.number(),
    reports: readList(input, () => input.bytes(input.left), MAX_ITEMS),
    held: cursors(),
    done: cursors()
  }
  input.end()
  return report
}

function readCursor(input: ByteReader): Cursor {
  return { after: input.number(), run: input.number() }
}
