/** The fuzz targets of replicated topics. Accepted commands are also applied to a table. */

import { ByteReader, ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import { StandaloneDecoder } from '../../../protocols/envelope/header/standalone.ts'
import { decodeCall, encodeCall } from '../../../protocols/paged-groups/codec.ts'
import {
  decodeEntries,
  decodeMemberReport,
  decodePublications,
  decodeWatched,
  encodeEntries,
  encodeMemberReport,
  encodePublications,
  encodeWatched,
  TOPIC_CALLS
} from '../../../protocols/replicated-topics/call-codec.ts'
import { decodeCommand, encodeCommand } from '../../../protocols/replicated-topics/command-codec.ts'
import type { Command } from '../../../protocols/replicated-topics/messages.ts'
import { decodeDeadLetter, encodeDeadLetter } from '../../../src/delivery/sender/dead-letters/dead-letter-record.ts'
import { Draft } from '../../../src/messaging/outgoing/message-builder.ts'
import { readFinished } from '../../../src/pubsub/reader/position-store.ts'
import { TopicTable } from '../../../src/pubsub/replicated/core/topic-table.ts'
import { decodeTable, encodeTable } from '../../../src/pubsub/replicated/leader/table-snapshot.ts'
import { outgoing } from './envelope.ts'
import { type Target, target } from './target.ts'

const bytes = Uint8Array.of(1, 2, 3)
const changes = [
  { key: 'a', value: bytes },
  { key: 'b', value: undefined }
]
const spans = [
  { key: 'orders.eu', last: 2, count: 2 },
  { key: 'orders.us workers', last: 1, count: 1 }
]
const batch = { kind: 'batch', publisher: 'p', session: 7, spans, batch: bytes } as const
const attach = { kind: 'attach', member: 'p 1', name: 'audit', pattern: 'orders.>', durable: true } as const
const command: Command = {
  time: 9,
  run: 5,
  retention: { age: 100, bytes: 3_000 },
  sections: [
    { ...attach, consumer: 'named', queue: '', after: undefined },
    { ...attach, consumer: 'shared', queue: 'workers', after: 0 },
    { ...batch, serial: 1, fingerprints: [[1, 'f'.repeat(16)]] },
    { ...batch, serial: 2, fingerprints: [] },
    { kind: 'save', consumer: 'named', member: 'p 1', changes },
    { kind: 'progress', consumer: 'shared', read: 4, opened: [2, 4], closed: [2], early: [6], missed: 1 },
    { kind: 'detach', consumer: 'shared', member: 'p 1', forget: false }
  ]
}

/** Version 2 makes holes in the log. */
const evicting: Command = {
  ...command,
  sections: [
    ...command.sections,
    { kind: 'evict', first: 1, publisher: 'p', spans: spans.slice(1), indexes: [1], batch: bytes },
    { kind: 'forget', fingerprints: ['f'.repeat(16)] }
  ]
}
const commands = [command, evicting]
/** Nothing writes a snapshot of version 1, but it is still read. */
const OLD_SNAPSHOT = Buffer.from(
  '0100010301010001016101010370203003030001010302020200821101000161000101010082110100000100',
  'hex'
)

function tableAfter(applied: Command): TopicTable {
  const table = new TopicTable()
  table.apply(applied, 1)
  return table
}

const member = { agent: 'reader', name: 'audit', pattern: 'orders.>', member: 1 }
const cursor = { after: 3, run: 5 }
const publication = { time: 9, publisher: 'p', topic: 'orders.eu', bytes }
const letter = { id: 'one', agent: 'workers', code: 'ERR_POISON', reason: 'why', peer: 'p' }
const draft = Draft.of(outgoing)

export const replicatedTopics: readonly Target[] = [
  target({ name: 'topic command', read: decodeCommand, write: encodeCommand, values: commands }),
  target({
    name: 'topic command applied',
    read: (input) => encodeTable({ table: tableAfter(decodeCommand(input)), fragments: [] }),
    inputs: commands.map((one) => encodeCommand(one))
  }),
  target({
    name: 'topic snapshot',
    read: decodeTable,
    inputs: [OLD_SNAPSHOT, ...commands.map((one) => encodeTable({ table: tableAfter(one), fragments: [bytes] }))],
    codes: ['ERR_CORRUPT']
  }),
  target({
    name: 'topic call',
    read: (input) => decodeCall(TOPIC_CALLS, input),
    inputs: [
      encodeCall({ op: 'publish', session: 7, serial: 1 }, bytes),
      encodeCall({ op: 'fetch', pattern: '>', ...cursor, messages: 9, bytes: 999 }),
      encodeCall({ op: 'letters', after: 3, queue: 'q', id: 'one' }),
      encodeCall({ op: 'settle', letter: 3, replay: true }),
      encodeCall({ op: 'hold', ...member, generation: 2 }),
      encodeCall({ op: 'positions', after: 'a' }),
      encodeCall({ op: 'declare', agent: '', name: '', pattern: '>', queue: 'q', after: 1 }),
      encodeCall({ op: 'delete', agent: 'a', name: 'n', pattern: '>' }),
      encodeCall({ op: 'skipped', agent: 'a', name: 'n', pattern: '>', after: 1 }),
      encodeCall({
        op: 'pull',
        ...member,
        ...cursor,
        queue: 'q',
        durable: true,
        acknowledges: true,
        session: 1,
        serial: 2
      })
    ]
  }),
  target({
    name: 'topic publications',
    read: decodePublications,
    inputs: [encodePublications([1, 2, 9].map((sequence) => ({ ...publication, sequence })))]
  }),
  target({
    name: 'topic watch',
    read: decodeWatched,
    write: encodeWatched,
    values: [[{ pattern: '*.eu', ...cursor }]]
  }),
  target({
    name: 'topic finished entries',
    read: (input) => readFinished(new ByteReader(input)),
    inputs: [new ByteWriter(8).number(900).number(300).number(2).finish()]
  }),
  target({
    name: 'topic dead letter',
    read: (input) => decodeDeadLetter(input, new StandaloneDecoder()).head,
    inputs: [
      encodeDeadLetter(
        { ...letter, number: 9, at: 9, attempts: 1, topic: 'orders.eu', pattern: '>', owners: ['a'] },
        draft
      )
    ],
    codes: ['ERR_MALFORMED', 'ERR_CORRUPT', 'ERR_MESSAGE_TOO_LARGE']
  }),
  target({ name: 'topic entries', read: decodeEntries, write: encodeEntries, values: [changes] }),
  target({
    name: 'topic member report',
    read: decodeMemberReport,
    write: encodeMemberReport,
    values: [{ session: 1, seenGap: 2, reports: [bytes], held: [cursor], done: [cursor] }]
  })
]
