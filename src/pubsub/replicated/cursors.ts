import { ByteReader, ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import type { SequenceMark } from '../../consensus/total-order/sequence-reader.ts'
import { type PositionStorage, readFinished, writeFinished } from '../reader/position-store.ts'
import type { Finished } from '../subscription/core/finished-entries.ts'

interface GroupCursor {
  readonly position: number
  readonly mark: SequenceMark | undefined
  /** Stored only with a mark, which shows whether the log is still the same. */
  readonly finished?: Finished | undefined
}

/**
 * Persists a durable subscription's cursors in consensus groups. `ordered/<agent>/<name>/<group>` holds the log index up to
 * which all is settled.
 */
export class OrderedCursors {
  readonly #store: PositionStorage
  readonly #below: string

  constructor(store: PositionStorage, agent: string, name: string) {
    this.#store = store
    this.#below = cursorKey(agent, name, '')
  }

  /** Rejects with `ERR_STORAGE` or `ERR_MALFORMED`. */
  async load(group: string): Promise<GroupCursor | undefined> {
    const value = await this.#store.get(this.#key(group))
    if (value === undefined) return undefined
    const reader = new ByteReader(value)
    const position = reader.number()
    const mark = reader.done
      ? undefined
      : { sequence: reader.text(value.length), index: reader.number(), checksum: reader.number() }
    return { position, mark, finished: readFinished(reader) }
  }

  /** Rejects with `ERR_STORAGE`. */
  write(positions: Iterable<readonly [group: string, ...cursor: Parameters<typeof encodeCursor>]>): Promise<void> {
    const changes = Array.from(positions, ([group, ...at]) => ({ key: this.#key(group), value: encodeCursor(...at) }))
    return changes.length === 0 ? Promise.resolve() : this.#store.write(changes)
  }

  /** Rejects with `ERR_STORAGE`. */
  async forget(): Promise<void> {
    const changes = []
    for await (const [key] of this.#store.entries(this.#below)) changes.push({ key, value: undefined })
    if (changes.length > 0) await this.#store.write(changes)
  }

  #key(group: string): string {
    return this.#below + encodeURIComponent(group)
  }
}

export function cursorKey(agent: string, name: string, group: string): string {
  return ['ordered', agent, name, group].map((part) => encodeURIComponent(part.toWellFormed())).join('/')
}

export function encodeCursor(position: number, mark: SequenceMark | undefined, finished?: Finished): Uint8Array {
  const writer = new ByteWriter(64).number(position)
  if (mark !== undefined) writeFinished(writer.text(mark.sequence).number(mark.index).number(mark.checksum), finished)
  return writer.finish()
}
