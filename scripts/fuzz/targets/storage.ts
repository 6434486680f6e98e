import { decodeAttemptState, encodeAttemptState } from '../../../src/delivery/sender/outbox/attempt-record.ts'
import { decodeReference, encodeReference } from '../../../src/delivery/sender/sends/outbox-reference.ts'
import {
  decodeCursorRecord,
  decodeUnjoined,
  encodeCursorRecord,
  encodeUnjoined
} from '../../../src/pubsub/cursor/cursor-records.ts'
import { decodePack, decodePackIndex, encodePack, encodePackIndex } from '../../../src/pubsub/log/pack-codec.ts'
import { ArchiveReader, packArchive } from '../../../src/storage/backup/archive.ts'
import { encodeManifest, parseManifest } from '../../../src/storage/folder/manifest.ts'
import { classifyTail } from '../../../src/storage/log/torn-write.ts'
import { encodeBatch, salvageKeys } from '../../../src/storage/store/batch.ts'
import { type Target, target } from './target.ts'

const archive: Uint8Array[] = []
for await (const chunk of packArchive({ open: () => Promise.reject(new Error('no files')) }, [])) archive.push(chunk)

const cursor = { version: 1, log: 7, peer: 'peer', patterns: ['news.*'], position: 4, idle: 1_000, start: 2 }

/** Parsers of stored data. */
export const storage: readonly Target[] = [
  target({
    name: 'attempt record',
    read: decodeAttemptState,
    write: encodeAttemptState,
    values: [{ attempts: 3, uncounted: 1, crashes: 2, number: 1_025, sequence: 7, peer: 'peer', coordinated: 'group' }],
    codes: ['ERR_CORRUPT', 'ERR_MALFORMED']
  }),
  target({
    name: 'outbox reference',
    read: decodeReference,
    inputs: [encodeReference({ accepted: 1_700, keepsDeadline: true, key: 'scheduled/00000000000001/one' })]
  }),
  target({
    name: 'publication pack',
    read: decodePack,
    write: encodePack,
    values: [[{ sequence: 4, time: 1_700, size: 40, topic: 'news', head: Uint8Array.of(1), rest: Uint8Array.of(2) }]]
  }),
  target({
    name: 'publication pack index',
    read: decodePackIndex,
    write: encodePackIndex,
    values: [
      {
        version: 1,
        logId: 7,
        through: 9,
        unknownThrough: 2,
        nextId: 3,
        history: [{ run: 77, sequence: 9 }],
        packs: [{ id: 2, last: 4 }],
        evicted: [['logs', { last: 9, time: 1_700 }]]
      }
    ]
  }),
  target({
    name: 'cursor record',
    read: decodeCursorRecord,
    write: encodeCursorRecord,
    values: [
      { ...cursor, kind: 'durable', agent: 'reader', name: 'audit', queue: '', finished: undefined },
      { ...cursor, kind: 'log', agent: '', name: '', queue: 'pool', finished: { to: 9, open: [5, 7] } }
    ]
  }),
  target({ name: 'unjoined log entries', read: decodeUnjoined, write: encodeUnjoined, values: [{ log: 7, after: 4 }] }),
  target({
    name: 'backup archive',
    read(bytes) {
      const reader = new ArchiveReader(['store'])
      reader.push(Buffer.from(bytes))
      reader.end()
    },
    inputs: [Buffer.concat(archive)],
    codes: ['ERR_CORRUPT']
  }),
  target({
    name: 'manifest',
    read: (bytes) => parseManifest(Buffer.from(bytes), 'manifest'),
    write: encodeManifest,
    values: [
      {
        id: '0123456789abcdef'.repeat(2),
        peer: 'peer',
        stamp: 7,
        createdAt: 1_700,
        logs: new Map([['store/spill/queue-0/000000000002.log', { first: 12, stamp: 7, createdAt: 1_600 }]]),
        files: new Map([['groups/restored', true]])
      }
    ],
    codes: ['ERR_CORRUPT', 'ERR_STORAGE']
  }),
  target({
    name: 'damaged record',
    read: (bytes) => [classifyTail(Buffer.from(bytes), 500), salvageKeys(Buffer.from(bytes))],
    inputs: [Buffer.from(encodeBatch([{ key: 'state/bank/alice', value: new Uint8Array(8) }], []))]
  })
]
