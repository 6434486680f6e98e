/** Stores durable messages and their attempt state until they are settled. */

import { StandaloneDecoder } from '../../../protocols/envelope/standalone.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Change } from '../../base/core/change.ts'
import { Draft } from '../../messaging/message-builder.ts'
import type { Store } from '../../storage/types.ts'
import { type AttemptState, decodeAttemptState, encodeAttemptState } from './attempt-record.ts'
import { decodeRecord, encodeRecord, type StoredMessage } from './outbox-record.ts'
import type { TrackedSend } from './tracked-send.ts'

const PREFIX = 'outbox/'
const ATTEMPT_PREFIX = 't/'
/** Digits of a record's key that its attempt key repeats: unique among 2^40 consecutive messages. */
const ATTEMPT_DIGITS = 10
/** Hexadecimal digits of a key. */
const DIGITS = 14
/** Precomputed last two digits, which make keys cheap to build. */
const LAST_TWO = Array.from({ length: 0x100 }, (_, n) => n.toString(16).padStart(2, '0'))

/**
 * The outbox on disk. A message is written once, as `outbox/<n>` in the order of sending. Later attempts write only a
 * small `t/<n>` record, so delivering a backlog does not copy it.
 */
export class OutboxStore {
  readonly #store: () => Store
  readonly #decoder = new StandaloneDecoder()
  #last = 0
  /** The prefix of the current 256 keys. */
  #beginning = ''
  #beginningOf = -1

  constructor(store: () => Store) {
    this.#store = store
  }

  /** Allocates the next record key. */
  key(): string {
    const n = ++this.#last
    const page = Math.floor(n / 0x100)
    if (page !== this.#beginningOf) {
      this.#beginning = PREFIX + page.toString(16).padStart(DIGITS - 2, '0')
      this.#beginningOf = page
    }
    return this.#beginning + LAST_TWO[n % 0x100]!
  }

  /** The writes that store the message's current state. Its draft must be in memory. */
  changes(trackedSend: TrackedSend): Change[] {
    const { record, draft, accepted, attempts, spared, crashes, content, coordinated, stored, replaces } = trackedSend
    const peer = trackedSend.claimedAt === '' ? undefined : trackedSend.claimedAt
    const number = trackedSend.claim?.at ?? 0
    const sequence = draft!.extra?.sequence ?? 0
    const state = { accepted, attempts, spared, crashes, content, coordinated, peer, number, sequence }
    const changes: Change[] = stored ? [] : [{ key: record, value: encodeRecord(state, draft!) }]
    if (stored || crashes > 0) changes.push({ key: attemptKey(record), value: encodeAttemptState(state) })
    if (replaces !== undefined && !stored) changes.push(...replaces)
    return changes
  }

  /** The writes that delete a message. */
  removal({ record }: TrackedSend): Change[] {
    return record === '' ? [] : [record, attemptKey(record)].map((key) => ({ key, value: undefined }))
  }

  /** Rejects with `ERR_STORAGE` or `ERR_CORRUPT`. */
  async load(record: string): Promise<Draft> {
    const bytes = await this.#store().get(record)
    if (bytes === undefined) throw new MeshError('ERR_CORRUPT', `The outbox record ${record} is missing.`)
    const draft = Draft.of(decodeRecord(bytes, this.#decoder).message.outgoing())
    const state = await this.#store().get(attemptKey(record))
    if (state !== undefined) restoreSequence(draft, decodeAttemptState(state))
    return draft
  }

  /** Yields the stored messages in the order of sending, except the records in `dead`, which belong to dead letters. */
  async *recover(
    dead: ReadonlySet<string>,
    unreadable: (key: string, error: unknown) => void
  ): AsyncGenerator<StoredMessage & { record: string; crashes: number }> {
    const store = this.#store()
    const states = new Map<string, Uint8Array>()
    for await (const [key, value] of store.entries(ATTEMPT_PREFIX)) states.set(key, value)
    for await (const [record, value] of store.entries(PREFIX)) {
      this.#last = Math.max(this.#last, parseInt(record.slice(PREFIX.length), 16))
      const key = attemptKey(record)
      const state = states.get(key)
      states.delete(key)
      if (dead.has(record)) continue
      try {
        yield { record, crashes: 0, ...decodeRecord(value, this.#decoder), ...(state && decodeAttemptState(state)) }
      } catch (error) {
        unreadable(record, error)
      }
    }
    // A repair can leave attempt state without its message. A new message with the same key must not inherit it.
    if (states.size > 0) await store.write(Array.from(states.keys(), (key) => ({ key, value: undefined })))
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
