/** Persists the cursors of durable subscriptions. */

import { ByteReader, ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import { MAX_PEER_BYTES, MAX_TOPIC_BYTES } from '../../../protocols/publish-subscribe/constants.ts'
import { LOG_HISTORY } from '../../../protocols/publish-subscribe/messages.ts'
import type { Change } from '../../base/core/change.ts'
import type { Store } from '../../storage/types.ts'
import type { SteadyClock } from '../common/steady-clock.ts'
import type { LogStart } from '../log/log-start.ts'
import type { Finished } from '../subscription/core/finished-entries.ts'
import type { LogCheckpoint } from './core/log-reader.ts'

/** The node's store, or the position that the control plane keeps for a subscription. */
export interface PositionStorage extends Pick<Store, 'get' | 'entries' | 'write'> {
  /** Reads the clock of a storage that several nodes share. Otherwise stored times use this node's wall clock. */
  time?(): Promise<number>
}

/** The stored state of a durable subscription. */
export interface StoredCursor {
  pattern: string
  /** Creation time in ms, by the storage's clock. */
  created: number
  from: LogStart
  /** The position in each publisher's log. */
  positions: Map<string, StoredPosition>
}

export interface StoredPosition extends LogCheckpoint {
  /** When the publisher was last known to be alive, in wall-clock ms. Absent in older records. */
  aliveAt: number | undefined
}

const KINDS = ['now', 'start', 'time', 'sequence'] as const
const STAKES = ['unmatched', 'matched', 'complete', 'unreported'] as const

/**
 * `cursors/<agent>/<name>` describes the subscription, and `cursors/<agent>/<name>/<publisher>` holds each position.
 */
export class PositionStore {
  readonly #store: PositionStorage
  readonly #key: string

  constructor(store: PositionStorage, agent: string, name: string) {
    this.#store = store
    this.#key = `cursors/${encodeURIComponent(agent)}/${encodeURIComponent(name)}`
  }

  /** Rejects with `ERR_STORAGE`, `ERR_CORRUPT` or `ERR_MALFORMED`. */
  async load(): Promise<StoredCursor | undefined> {
    const value = await this.#store.get(this.#key)
    if (value === undefined) return undefined
    const from = new ByteReader(value)
    const pattern = from.text(MAX_TOPIC_BYTES)
    const created = from.number()
    const beginning = { kind: KINDS[from.number(KINDS.length - 1)]!, value: from.number() }
    const publisher = from.text(MAX_PEER_BYTES)
    const positions = new Map<string, StoredPosition>()
    const below = `${this.#key}/`
    for await (const [key, bytes] of this.#store.entries(below)) {
      const position = new ByteReader(bytes)
      const at = { epoch: position.number(), sequence: position.number() }
      // Earlier releases wrote fewer fields.
      const aliveAt = position.left > 0 ? position.number() : undefined
      const history = position.left > 0 ? LOG_HISTORY.read(position) : undefined
      const range = position.left > 0 ? { after: position.number(), to: position.number() } : undefined
      const stake = position.left > 0 ? STAKES[position.number(STAKES.length - 1)] : undefined
      const head = position.left > 0 ? position.number() : undefined
      const finished = readFinished(position)
      // Releases up to 0.5.0 could skip a range while its publisher was gone.
      const place =
        range !== undefined && range.after < range.to ? { sequence: Math.min(at.sequence, range.after) } : { finished }
      positions.set(key.slice(below.length), { ...at, aliveAt, history, stake, head, ...place })
    }
    return { pattern, created, from: { ...beginning, publisher: publisher || undefined }, positions }
  }

  /** Converts a steady time to the storage's clock. Both conversions err towards an earlier time. */
  async toStored(time: number, steady: SteadyClock): Promise<number> {
    const now = await this.#store.time?.()
    return now === undefined ? steady.toWall(time) : Math.max(0, now - (steady.now() - time))
  }

  async fromStored(time: number, steady: SteadyClock): Promise<number> {
    const askedAt = steady.now()
    const age = ((await this.#store.time?.()) ?? steady.toWall(askedAt)) - time
    // A time in the future shows that the clock was set back, so the subscription may be of any age.
    return age < 0 ? 0 : Math.max(0, askedAt - age)
  }

  /** Builds the record of a new subscription. */
  creation({ pattern, created, from }: Omit<StoredCursor, 'positions'>): Change {
    const writer = new ByteWriter(64).text(pattern).number(created)
    writer.number(KINDS.indexOf(from.kind)).number(from.value)
    return { key: this.#key, value: writer.text(from.publisher ?? '').finish() }
  }

  at(publisher: string, checkpoint: LogCheckpoint, aliveAt: number): Change {
    const { epoch, sequence, history, stake, head = 0, finished } = checkpoint
    const writer = new ByteWriter(64).number(epoch).number(sequence).number(aliveAt)
    LOG_HISTORY.write(writer, history ?? [])
    // The range of skipped entries is always empty.
    writer.number(sequence).number(sequence)
    if (stake !== undefined) writeFinished(writer.number(STAKES.indexOf(stake)).number(head), finished)
    return { key: `${this.#key}/${publisher}`, value: writer.finish() }
  }

  /** Builds the deletion of a publisher's position. */
  without(publisher: string): Change {
    return { key: `${this.#key}/${publisher}`, value: undefined }
  }

  write(changes: readonly Change[]): Promise<void> {
    return this.#store.write(changes)
  }

  /** Deletes all records. Rejects with `ERR_STORAGE`. */
  async forget(): Promise<void> {
    const changes: Change[] = [{ key: this.#key, value: undefined }]
    for await (const [key] of this.#store.entries(`${this.#key}/`)) changes.push({ key, value: undefined })
    await this.#store.write(changes)
  }
}

/** Ends a cursor's record: `to`, and the distance of each open entry from the previous one. */
export function writeFinished(writer: ByteWriter, finished: Finished | undefined): void {
  if (finished === undefined) return
  const { to, open } = finished
  writer.number(to)
  for (const [i, sequence] of open.entries()) writer.number(sequence - (open[i - 1] ?? 0))
}

export function readFinished(reader: ByteReader): Finished | undefined {
  if (reader.done) return undefined
  const to = reader.number()
  const open: number[] = []
  while (!reader.done) open.push((open.at(-1) ?? 0) + reader.number())
  return { to, open }
}
