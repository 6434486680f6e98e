/** The messages of a worker's channel, a WebSocket that carries all its attempts. See channel.md. */

import * as f from '../envelope/control/fields.ts'
import type { DecodeLimit } from '../envelope/decoded-size/check.ts'
import { parsePlain } from '../envelope/json/json.ts'
import { TEXT } from '../paged-groups/messages.ts'

/** Larger jobs, commands and events use the routes, so that they delay no other attempt on a slow link. */
export const MAX_ITEM_BYTES = 2 ** 16
/** Only a `hello` with large schemas comes near it. */
export const MAX_MESSAGE_BYTES = 2 ** 20
const MAX_SUBSCRIPTIONS = 256

const SCHEMA = f.optional(f.record(f.unchecked()))

const OPERATION = f.map({
  type: TEXT,
  stream: f.optional(f.flag),
  description: f.optional(f.string),
  input: SCHEMA,
  output: SCHEMA
})

const SUBSCRIPTION = f.map({ pattern: TEXT, queue: TEXT, durable: f.optional(f.flag) })

const HELLO = f.map({
  /** Random, and the same on all connections of one worker. */
  worker: f.name(64),
  concurrency: f.integer(1),
  lease: f.integer(1, 2 ** 31 - 1),
  maxDuration: f.optional(f.integer(1, 2 ** 31 - 1)),
  idempotent: f.optional(f.flag),
  operations: f.list(OPERATION),
  subscriptions: f.optional(f.list(SUBSCRIPTION, MAX_SUBSCRIPTIONS))
})

/** Names an attempt on one connection. The gateway counts up from 1, and the worker down from -1. */
const JOB = f.integer(Number.MIN_SAFE_INTEGER)

const ITEM = f.variant('op', {
  /** It has a message of its own, and the same form at every level. */
  level: f.map({ level: f.integer(1), release: f.name(64) }),
  hello: HELLO,
  /** `until` is the number of jobs that the worker takes on this connection in all. It may decrease. */
  pull: f.map({ until: f.count }),
  leave: f.map({}),
  attach: f.map({ job: JOB, id: f.string }),
  detach: f.map({ job: JOB }),
  /** The request is checked separately, because an invalid one concerns only its attempt. */
  commands: f.map({ job: JOB, request: f.unchecked() }),
  part: f.map({ job: JOB, index: f.count, data: f.unchecked(), data_base64: f.optional(f.string) })
})

export type Hello = Readonly<f.Infer<typeof HELLO>>
export type WorkerItem = Readonly<f.Infer<typeof ITEM>>

const MESSAGE = f.list(ITEM)

/** Throws `ERR_MALFORMED`. */
export function parseChannelMessage(message: Uint8Array, limit?: DecodeLimit): readonly WorkerItem[] {
  return f.parse(MESSAGE, parsePlain(message, limit), 'channel message')
}

/** The time in ms after which each side sends an empty message, if it has sent no other. */
export function pingIntervalOf(lease: number): number {
  return Math.max(10, Math.min(1_000, lease / 6))
}
