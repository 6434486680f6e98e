/** The bodies of `POST /jobs/{id}/commands`, by which a gateway runs the steps of a handler in another language. */

import * as f from '../envelope/control/fields.ts'
import type { DecodeLimit } from '../envelope/decoded-size/check.ts'
import { parsePlain } from '../envelope/json/json.ts'

/** The frame of the handler itself. */
export const HANDLER_FRAME = '0'

const FRAME = f.name(64)
const CALL = f.integer(1)
const MS = f.optional(f.number(0))
const FLAG = f.optional(f.flag)
const AMOUNTS = f.record(f.number(0))
const DATA = { data: f.unchecked(), data_base64: f.optional(f.matching(/^[\w+/=-]*$/)) }

/** `after` is the call whose outcome the frame has had last. */
const PLACE = { frame: FRAME, after: f.optional(CALL) }
/** `timed` says that the call is no immediate reaction to an event, so a timer may have won a race. */
const NEW_CALL = { ...PLACE, call: CALL, timed: FLAG }
/** `until` is in ms since 1970. */
const TIME = { ms: MS, until: MS }

const ERROR = f.refine(
  f.record(f.unchecked()),
  'an error with a "message"',
  ({ message }) => typeof message === 'string'
)

const COMMAND = f.variant('op', {
  step: f.map({
    ...NEW_CALL,
    name: f.string,
    retries: MS,
    timeout: MS,
    uses: f.optional(AMOUNTS),
    undo: FLAG,
    inputs: f.optional(f.name(256))
  }),
  child: f.map({
    ...NEW_CALL,
    name: f.string,
    agent: f.string,
    query: f.optional(f.string),
    timeout: MS,
    traceparent: f.optional(f.string),
    tracestate: f.optional(f.string),
    ...DATA
  }),
  sleep: f.map({ ...NEW_CALL, name: f.string, ...TIME }),
  wait: f.map({ ...NEW_CALL, names: f.list(f.string), ...TIME }),
  /** The frame no longer awaits the call. */
  drop: f.map({ ...PLACE, call: CALL }),
  progress: f.map({ ...PLACE, ...DATA }),
  used: f.map({ ...PLACE, amounts: AMOUNTS }),
  working: f.map(PLACE),
  /** The step's `timeout` has passed. Only the worker knows when the function began. */
  expire: f.map(PLACE),
  return: f.map({ ...PLACE, ...DATA }),
  /** Without an `error`, the frame rethrows that of its only cause, or else was interrupted. */
  throw: f.map({ ...PLACE, error: f.optional(ERROR), causes: f.optional(f.list(CALL)), final: FLAG }),
  postpone: f.map({ ...PLACE, ms: f.number(0) }),
  nak: f.map({ ...PLACE, ms: MS }),
  term: f.map({ ...PLACE, reason: f.optional(f.string) })
})

export type Command = Readonly<f.Infer<typeof COMMAND>>
export type CommandOf<Op extends Command['op']> = Extract<Command, { op: Op }>

/** What a worker has received from which gateway. The worker treats its text as opaque. */
export interface Cursor {
  readonly channel: string
  readonly events: number
  /** The job's parts of progress that came from the commands before `stored`. */
  readonly parts: number
  /** The job's steps that earlier attempts have stored. */
  readonly steps: number
}

export function formatCursor({ channel, events, parts, steps }: Cursor): string {
  return `${channel}.${events}.${parts}.${steps}`
}

const CURSOR = f.convert(f.matching(/^[\w-]{1,64}(\.\d{1,15}){3}$/), {
  decode(text): Cursor {
    const [channel, events, parts, steps] = text.split('.')
    return { channel: channel!, events: Number(events), parts: Number(parts), steps: Number(steps) }
  },
  encode: formatCursor
})

const REQUEST = f.map({
  cursor: f.optional(CURSOR),
  /** The number of the first command. */
  first: f.count,
  commands: f.list(COMMAND),
  /** Further commands follow at once, and take effect together with these. */
  more: FLAG,
  /** Another request is waiting for the events. */
  push: FLAG,
  /** The handler also awaits something that is not stored, so its job must not leave the worker to wait. */
  busy: FLAG,
  /** The worker is stopping. The job moves after its running steps, or at once. */
  leave: f.optional(f.oneOf(['drain', 'now']))
})

export type CommandRequest = Readonly<f.Infer<typeof REQUEST>>

/** Throws `ERR_MALFORMED`. */
export function parseCommands(body: Uint8Array, limit?: DecodeLimit): CommandRequest {
  return readCommands(parsePlain(body, limit))
}

/** Like `parseCommands`, for JSON that is parsed already. */
export function readCommands(value: unknown): CommandRequest {
  return f.parse(REQUEST, value, 'commands')
}

export interface DataMembers {
  readonly data?: unknown
  readonly data_base64?: string | undefined
}

export type WorkerEvent =
  /** Call the handler, the function of a step, or its undo with the step's value. */
  | ({ kind: 'run' | 'undo'; frame: string; call?: number; idempotencyKey?: string } & DataMembers)
  /** The frame's outcome is no longer wanted. */
  | { kind: 'abort'; frame: string }
  /** A wait has `name` unless it has reached its deadline. */
  | ({ kind: 'value'; call: number; name?: string } & DataMembers)
  /** `own` says that the step's function has thrown this very error. Without an `error`, the attempt is ending. */
  | { kind: 'error'; call: number; error?: object; own?: boolean }
  /** The job needs no slot until its next event. */
  | { kind: 'idle' }

export interface CommandAnswer {
  readonly cursor: string
  /** The gateway has the commands below this number. */
  readonly received: number
  /** The voters have the progress in the commands below this number. */
  readonly stored: number
  readonly events: readonly WorkerEvent[]
  /** Another gateway holds the job now, and needs all commands again, numbered from 0. */
  readonly resend?: true
}

/** A step that may return too late to be stored. If it returns, its worker calls its undo. */
export interface LateUndo {
  readonly call: number
  readonly idempotencyKey: string
}
