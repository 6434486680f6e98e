/** The calls of replicated jobs. */

import { ByteReader, ByteWriter } from '../envelope/bytes/bytes.ts'
import * as b from '../envelope/control/binary-fields.ts'
import { malformed } from '../paged-groups/fields.ts'
import type { CallProtocol } from '../paged-groups/messages.ts'
import { MAX_TEXT_BYTES, MAX_WAITS, REPLICATED_JOBS } from './constants.ts'
import { readCode, readDataOf, writeValue } from './fields.ts'
import { type Call, type JobNews, OPERATIONS, WAIT } from './messages.ts'

export const JOB_CALLS: CallProtocol<Call> = {
  id: REPLICATED_JOBS,
  subject: 'replicated jobs',
  fields: OPERATIONS,
  outside: ['resync', 'notified', 'proceed', 'discard', 'settling']
}

export const { encode: encodeWaits, decode: decodeWaits } = b.codecOf(b.array(WAIT, MAX_WAITS))

/** The reply to `follow`. A part's attempt and step are written only where they change. */
export function encodeNews(news: readonly JobNews[]): Uint8Array {
  const out = new ByteWriter(128 * news.length + 16).number(news.length)
  let last: JobNews['parts'][number] | undefined
  for (const { position, isFinished, parts } of news) {
    out.number(position).number(Number(isFinished))
    out.number(parts[0]?.sequence ?? 0).number(parts.length)
    for (const part of parts) {
      if (part.attempt === last?.attempt && part.step === last.step) out.number(0)
      else out.number(part.attempt + 1).text(part.step ?? '')
      writeValue(out, (last = part))
    }
  }
  return out.view()
}

/** Values are views of `bytes`. Throws `ERR_MALFORMED`. */
export function decodeNews(bytes: Uint8Array): JobNews[] {
  const input = new ByteReader(bytes)
  const news: JobNews[] = []
  let attempt = 0
  let step: string | undefined
  for (let count = input.number(MAX_WAITS); count > 0; count--) {
    const position = input.number(MAX_WAITS - 1)
    const isFinished = input.number(1) === 1
    const parts: JobNews['parts'][number][] = []
    for (let sequence = input.number(), left = input.number(input.left); left > 0; left--, sequence++) {
      const label = input.number()
      if (label > 0) {
        attempt = label - 1
        step = input.text(MAX_TEXT_BYTES) || undefined
      }
      const code = readCode(input)
      parts.push({ sequence, attempt, step, code, data: readDataOf(input, code) })
    }
    news.push({ position, isFinished, parts })
  }
  input.end()
  return news
}

/** Splits the body of a `submit` call into its batches. Throws `ERR_MALFORMED`. */
export function splitBatches(body: Uint8Array, max: number): Uint8Array[] {
  const input = new ByteReader(body)
  const batches: Uint8Array[] = []
  while (!input.done) if (batches.push(input.bytes(input.left, 1)) > max) throw malformed(`at most ${max} batches`)
  return batches
}
