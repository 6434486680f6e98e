/** Encodes and decodes wait reports. */

import * as v from 'valibot'
import { MeshError } from '../errors.ts'
import { pack, unpack } from '../overlay/pack.ts'
import { MAX_REPORT_BYTES } from './constants.ts'
import type { Wait, WaitingHandler, WaitingRun, WaitReport } from './messages.ts'

const hash = v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(0xffff_ffff))
const optionalHash = v.nullable(hash)
const name = v.pipe(v.string(), v.regex(/^[^\p{Cc}\p{Cs}]{1,255}$/u))

const WAIT = v.pipe(
  v.strictTuple([name, v.boolean(), hash, hash, optionalHash, optionalHash, optionalHash, optionalHash]),
  v.transform(([agent, request, type, id, key, order, peer, instance]): Wait => {
    return { agent, request, type, id, key, order, peer, instance }
  })
)

const RUN = v.pipe(
  v.strictTuple([hash, optionalHash, optionalHash, v.array(WAIT)]),
  v.transform(([id, key, order, waits]): WaitingRun => ({ id, key, order, waits }))
)

const HANDLER = v.pipe(
  v.strictTuple([name, name, v.boolean(), optionalHash, v.array(hash), v.boolean(), v.array(RUN)]),
  v.transform(([agent, instance, request, type, except, full, runs]): WaitingHandler => {
    return { agent, instance, request, type, except, full, runs }
  })
)

const REPORT = v.object({
  edges: v.array(v.strictTuple([name, name])),
  handlers: v.array(HANDLER),
  cycles: v.array(hash),
  victims: v.optional(v.array(v.strictTuple([hash, v.pipe(v.number(), v.safeInteger())])), [])
})

/** The result may exceed `MAX_REPORT_BYTES`. */
export function encodeReport({ edges, handlers, cycles, victims }: WaitReport): Uint8Array {
  return pack({ edges, handlers: handlers.map(handlerFields), cycles, victims })
}

/** Throws `ERR_MALFORMED`. */
export function decodeReport(bytes: Uint8Array): WaitReport {
  const result = bytes.length > MAX_REPORT_BYTES ? undefined : v.safeParse(REPORT, unpack(bytes), { abortEarly: true })
  if (result?.success) return result.output
  throw new MeshError('ERR_MALFORMED', `A wait report has an invalid field or exceeds ${MAX_REPORT_BYTES} bytes.`)
}

function handlerFields({ agent, instance, request, type, except, full, runs }: WaitingHandler): unknown[] {
  const listed = runs.map(({ id, key, order, waits }) => [id, key, order, waits.map(waitFields)])
  return [agent, instance, request, type, except, full, listed]
}

function waitFields({ agent, request, type, id, key, order, peer, instance }: Wait): unknown[] {
  return [agent, request, type, id, key, order, peer, instance]
}
