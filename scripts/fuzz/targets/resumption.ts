/** The fuzz targets for outages: reports of absent hosts, the resume handshake, and the records that a channel receives. */

import assert from 'node:assert/strict'
import { pack, unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { AWAY, readAwayEntry } from '../../../protocols/overlay/absent-hosts.ts'
import { RecordType } from '../../../protocols/resumption/constants.ts'
import {
  decodeResumeAnswer,
  decodeResumeRequest,
  encodeResumeAnswer,
  encodeResumeRequest
} from '../../../protocols/resumption/handshake.ts'
import { encodeRecordHeader } from '../../../protocols/resumption/records.ts'
import type { Channel } from '../../../src/base/ports.ts'
import { ResumableChannel } from '../../../src/links/resumption/resumable-channel.ts'
import { type Target, target } from './target.ts'

const ignore = (): void => {}

/** Feeds the bytes to a channel that has 300 unacknowledged bytes, in chunks of `step`. */
function receive(bytes: Uint8Array, step: number): { data: Buffer; kept: number; error: Error | undefined } {
  const carrier = { write: () => true, abort: ignore, close: async () => {} } as unknown as Channel
  const owner = { kept: 0, suspended: ignore, ended: ignore }
  const channel = new ResumableChannel(owner, '', carrier)
  const parts: Uint8Array[] = []
  let error: Error | undefined
  channel.onBytes = (part) => parts.push(part)
  channel.onClose = (cause) => void (error = cause)
  channel.write(new Uint8Array(300))
  for (let at = 0; at < bytes.length; at += step) carrier.onBytes(bytes.subarray(at, at + step))
  assert.equal(owner.kept, channel.hasCarrier ? channel.kept : 0)
  return { data: Buffer.concat(parts), kept: owner.kept, error }
}

function readRecords(bytes: Uint8Array): void {
  const whole = receive(bytes, bytes.length)
  assert.deepEqual(receive(bytes, 1 + (bytes.length >> 6)), whole)
  if (whole.error !== undefined) throw whole.error
}

const data = (length: number): Buffer =>
  Buffer.concat([encodeRecordHeader(RecordType.data, length), Buffer.alloc(length, 7)])
const ack = (position: number): Uint8Array => encodeRecordHeader(RecordType.ack, position)

export const resumption: readonly Target[] = [
  target({
    name: 'overlay absent host',
    read: (input) => readAwayEntry(unpack(input)),
    inputs: [undefined, [['cache', 'a1', [3, 4]] as const, ['editor', 'b2', undefined] as const]].map((instances) =>
      pack(AWAY.encode({ name: 'laptop', incarnation: 5, until: 7, isAwaited: true, instances }))
    )
  }),
  target({
    name: 'resume request',
    read: decodeResumeRequest,
    write: encodeResumeRequest,
    values: [{ ticket: 'a5'.repeat(16), attempt: 3, received: 2 ** 40 }]
  }),
  target({
    name: 'resume answer',
    read: decodeResumeAnswer,
    write: encodeResumeAnswer,
    values: [undefined, 0, 2 ** 40]
  }),
  target({
    name: 'resumable records',
    read: readRecords,
    inputs: [Buffer.concat([data(3), ack(20), data(40), ack(300), encodeRecordHeader(RecordType.end)]), data(200)],
    codes: ['ERR_MALFORMED', 'ERR_PROTOCOL', 'ERR_LINK_CLOSED']
  })
]
