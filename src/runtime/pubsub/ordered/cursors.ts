import { ByteReader, ByteWriter } from '../../../../protocols/envelope/bytes.ts'
import type { SequenceMark } from '../../ordering/sequence-reader.ts'
import type { Store } from '../../storage/types.ts'

/** How far a durable subscription is in the logs of groups: `ordered/<agent>/<name>/<group>` has the index, all up to which is done with. */
export class OrderedCursors {
  readonly #store: Store
  readonly #below: string

  constructor(store: Store, agent: string, name: string) {
    this.#store = store
    this.#below = `ordered/${encodeURIComponent(agent)}/${encodeURIComponent(name)}/`
  }

  /** `ERR_STORAGE`, `ERR_MALFORMED`. */
  async load(group: string): Promise<{ position: number; mark: SequenceMark | undefined } | undefined> {
    const value = await this.#store.get(this.#key(group))
    if (value === undefined) return undefined
    const reader = new ByteReader(value)
    const position = reader.number()
    const mark = reader.done
      ? undefined
      : { sequence: reader.text(value.length), index: reader.number(), checksum: reader.number() }
    return { position, mark }
  }

  /** `ERR_STORAGE`. */
  write(
    positions: Iterable<readonly [group: string, position: number, mark: SequenceMark | undefined]>
  ): Promise<void> {
    const changes = Array.from(positions, ([group, position, mark]) => {
      const writer = new ByteWriter(64).number(position)
      if (mark !== undefined) writer.text(mark.sequence).number(mark.index).number(mark.checksum)
      return { key: this.#key(group), value: writer.finish() }
    })
    return changes.length === 0 ? Promise.resolve() : this.#store.write(changes)
  }

  /** `ERR_STORAGE`. */
  async forget(): Promise<void> {
    const changes = []
    for await (const [key] of this.#store.entries(this.#below)) changes.push({ key, value: undefined })
    if (changes.length > 0) await this.#store.write(changes)
  }

  #key(group: string): string {
    return this.#below + encodeURIComponent(group)
  }
}
