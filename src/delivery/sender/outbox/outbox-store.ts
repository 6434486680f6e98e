/** Stores durable messages and their attempt state until they are settled. */

import { StandaloneDecoder } from '../../../../protocols/envelope/header/standalone.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import type { Change } from '../../../base/core/change.ts'
import { Draft } from '../../../messaging/outgoing/message-builder.ts'
import type { Store } from '../../../storage/types.ts'
import { codeOf } from '../../core/failure-policy.ts'
import { decodeReference, encodeReference, type MessageBody, type OutboxReference } from '../sends/outbox-reference.ts'
import type { TrackedSend } from '../sends/tracked-send.ts'
import { type AttemptState, decodeAttemptState, encodeAttemptState } from './attempt-record.ts'
import { decodeRecord, encodeRecord, type SendProgress } from './outbox-record.ts'

const PREFIX = 'outbox/'
const ATTEMPT_PREFIX = 't/'
/** Digits of a record's key that its attempt key repeats: unique among 2^40 consecutive messages. */
const ATTEMPT_DIGITS = 10
/** Hexadecimal digits of a key. */
const DIGITS = 14
const HEX_CODES = Buffer.from('0123456789abcdef')

export interface RecoveredMessage extends SendProgress {
  record: string
  draft: Draft
  crashes: number
  body: MessageBody | undefined
}

/**
 * The outbox on disk. A message is written once, as `outbox/<n>` in the order of sending. Later attempts write only a
 * small `t/<n>` record, so delivering a backlog does not copy it. For the same reason, the record of a due
 * scheduled send or a replayed dead letter only refers to the stored message.
 */
export class OutboxStore {
  readonly #store: () => Store
  readonly #decoder = new StandaloneDecoder()
  #last = 0
  /** The character codes of the last key. The 256 keys of a page differ only in their last two. */
  #codes: number[] = []
  #page = -1

  constructor(store: () => Store) {
    this.#store = store
  }

  /** Allocates the next record key. Unlike a concatenation, it is a flat string, which is faster to read and hash. */
  key(): string {
    const n = ++this.#last
    const page = Math.floor(n / 0x100)
    if (page !== this.#page) this.#codes = [...Buffer.from(PREFIX + n.toString(16).padStart(DIGITS, '0'))]
    this.#page = page
    const codes = this.#codes
    codes[codes.length - 2] = HEX_CODES[(n >> 4) & 0xf]!
    codes[codes.length - 1] = HEX_CODES[n & 0xf]!
    return String.fromCharCode(...codes)
  }

  /** The writes that store the message's current state. Its draft must be in memory. */
  changes(send: TrackedSend): Change[] {
    const { draft, submittedAt: accepted, attempts, numbering, setbacks } = send
    const { key: record, stored, replaces, body, precharged } = send.copy
    const state = {
      accepted,
      attempts,
      // A reader takes one more attempt to be uncounted, which is the one that a restart interrupts.
      uncounted: Math.max(0, attempts - 1 - (setbacks?.charges.retries ?? 0)),
      crashes: (setbacks?.charges.crashes ?? 0) + Number(precharged),
      content: send.identity?.content.encoded ?? '',
      coordinated: numbering.coordinated,
      peer: numbering.peer === '' ? undefined : numbering.peer,
      number: numbering.claim?.at ?? 0,
      sequence: draft!.extra?.sequence ?? 0
    }
    const changes: Change[] = stored
      ? []
      : [{ key: record, value: body ? encodeReference({ ...body, accepted }) : encodeRecord(state, draft!) }]
    // A reference has no room for attempt state, and that of a dead letter's old record is out of date.
    const overridesBody = body !== undefined && (attempts > 0 || !body.keepsDeadline)
    if (stored || state.crashes > 0 || overridesBody) {
      send.copy.mayHaveAttemptState = true
      changes.push({ key: attemptKey(record), value: encodeAttemptState(state) })
    }
    if (replaces !== undefined && !stored) changes.push(...replaces)
    return changes
  }

  /** The writes that delete a message. */
  removal(record: string, body?: MessageBody): Change[] {
    return [record, attemptKey(record), ...(body ? [body.key] : [])].map((key) => ({ key, value: undefined }))
  }

  /** Rejects with `ERR_STORAGE` or `ERR_CORRUPT`. */
  async load(record: string): Promise<Draft> {
    const bytes = await this.#read(record)
    const body = decodeReference(bytes)
    const { draft } = this.#decode(body ? await this.#read(body.key) : bytes, body)
    const state = await this.#store().get(attemptKey(record))
    if (state !== undefined) restoreSequence(draft, decodeAttemptState(state))
    return draft
  }

  async #read(record: string): Promise<Uint8Array> {
    const bytes = await this.#store().get(record)
    if (bytes === undefined) throw new MeshError('ERR_CORRUPT', `The outbox record ${record} is missing.`)
    return bytes
  }

  #decode(bytes: Uint8Array, reference: OutboxReference | undefined): SendProgress & { draft: Draft } {
    const { message, ...progress } = decodeRecord(bytes, this.#decoder)
    const draft = Draft.of(message.outgoing())
    if (reference?.keepsDeadline === false) draft.extra = { ...draft.extra, deadline: undefined, replayed: true }
    return { ...progress, accepted: reference?.accepted ?? progress.accepted, draft }
  }

  /**
   * Returns the stored messages in the order of sending, except the records in `dead`, which belong to dead letters.
   */
  async recover(
    dead: ReadonlySet<string>,
    unreadable: (key: string, error: unknown) => void
  ): Promise<Iterable<RecoveredMessage>> {
    const store = this.#store()
    const messages = new Map<string, RecoveredMessage>()
    const states = new Map<string, Uint8Array>()
    const dangling: string[] = []
    for await (const [key, value] of store.entries(ATTEMPT_PREFIX)) states.set(key, value)
    for await (const [record, value] of store.entries(PREFIX)) {
      this.#last = Math.max(this.#last, parseInt(record.slice(PREFIX.length), 16))
      const key = attemptKey(record)
      const state = states.get(key)
      states.delete(key)
      if (dead.has(record)) continue
      try {
        const body = decodeReference(value)
        if (body !== undefined) {
          // A replayed dead letter's old record comes earlier and is not a message of its own.
          messages.delete(body.key)
          if (store.version(body.key) === 0) dangling.push(record, key)
        }
        const message = this.#decode(body ? await this.#read(body.key) : value, body)
        messages.set(record, { record, body, crashes: 0, ...message, ...(state && decodeAttemptState(state)) })
      } catch (error) {
        if (codeOf(error) === 'ERR_STORAGE') throw error
        unreadable(record, error)
      }
    }
    // A repair can leave attempt state or a reference without its message. A new message must not inherit either.
    const orphans = [...states.keys(), ...dangling]
    if (orphans.length > 0) await store.write(orphans.map((key) => ({ key, value: undefined })))
    return messages.values()
  }
}

/** The key of an outbox record's attempt state. */
export function attemptKey(record: string): string {
  return ATTEMPT_PREFIX + record.slice(-ATTEMPT_DIGITS)
}

/** Gives a draft the position in total order that it got after its record was written. */
export function restoreSequence(draft: Draft, { sequence }: Pick<AttemptState, 'sequence'>): void {
  if (sequence === (draft.extra?.sequence ?? 0)) return
  draft.extra = { ...draft.extra, sequence: sequence || undefined, settled: undefined }
}
