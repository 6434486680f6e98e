import { createHash } from 'node:crypto'
import { MeshError } from '../../../../protocols/errors.ts'
import type { Disk } from '../../../base/ports.ts'
import type { Store } from '../../../storage/types.ts'
import { readMark, writeMark } from './marks.ts'
import { corrupt } from './records.ts'

/**
 * Detects a lost or rolled-back Raft store. A counter of the group's opens is written to the store and then to a marker
 * file outside it. If the store's value is lower, votes and entries that peers rely on are gone.
 *
 * The stored value is `COUNTER`. Folders without a manifest have `COUNTER CREATED_MS`, with the creation time of
 * the marker file, which reveals a copy of such a folder.
 */
export class Generation {
  readonly #store: Store
  readonly #marks: Disk | undefined
  readonly #group: string
  readonly #key: string
  readonly #file: string

  /** Does nothing without `marks`. */
  constructor(store: Store, marks: Disk | undefined, group: string, key: string) {
    this.#store = store
    this.#marks = marks
    this.#group = group
    this.#key = key
    // A group name may exceed the file name limit.
    this.#file = createHash('sha256').update(group).digest('hex').slice(0, 32)
  }

  /** Rejects with `ERR_CORRUPT` if the store is behind the marker, or with `ERR_STORAGE`. */
  async check(): Promise<void> {
    if (this.#marks === undefined) return
    const [stored, marked] = await Promise.all([this.#stored(), this.#marked(this.#marks)])
    if (stored >= marked) return
    const what = stored === 0 ? 'is lost' : 'is an older copy'
    throw new MeshError(
      'ERR_CORRUPT',
      `This node's log of group "${this.#group}" ${what}. Stop the node and run "phoenix data repair". ` +
        'It then catches up from the other voters.',
      { details: { group: this.#group, key: 'dataDir', stored, marked } }
    )
  }

  /** Whether the marker file is a copy of the one that this node wrote. The store may then be a backup. */
  async isCopy(): Promise<boolean> {
    const recorded = (await this.#storedText()).split(' ')[1]
    const actual = await this.#marks?.createdAt?.(this.#file)
    return recorded !== undefined && actual !== undefined && recorded !== String(actual)
  }

  /** Writes the store first, because a marker left behind by a crash is harmless. */
  async advance(): Promise<void> {
    if (this.#marks === undefined) return
    const next = (await this.#stored()) + 1
    await this.#store.write([{ key: this.#key, value: Buffer.from(String(next)) }])
    await writeMark(this.#marks, this.#file, `${next} ${this.#group}\n`)
  }

  async #stored(): Promise<number> {
    return numberOf(await this.#storedText())
  }

  async #storedText(): Promise<string> {
    const value = await this.#store.get(this.#key)
    return value === undefined ? '0' : Buffer.from(value).toString()
  }

  async #marked(marks: Disk): Promise<number> {
    return numberOf((await readMark(marks, this.#file)) ?? '0')
  }
}

function numberOf(text: string): number {
  const number = Number(/^\d+/.exec(text)?.[0] ?? Number.NaN)
  if (!Number.isSafeInteger(number)) throw corrupt('unreadable generation marker')
  return number
}
