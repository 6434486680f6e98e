import { pack, unpackCopy } from '../../protocols/envelope/messagepack.ts'
import { MeshError } from '../../protocols/errors.ts'
import { MAX_KEY_BYTES, MAX_VALUE_BYTES } from '../../protocols/gossip/constants.ts'
import type { Cell } from '../../protocols/gossip/messages.ts'
import { invalidOption } from '../base/core/option-errors.ts'
import { unpooled } from '../base/unpooled.ts'
import type { SharedMap } from './shared-map.ts'
import type { GossipMap, GossipMapChange } from './types.ts'

/** The public `GossipMap`. Values are stored as MessagePack, so each read returns a copy. */
export class LastWriterWinsMap<V> implements GossipMap<V> {
  readonly name: string
  readonly #map: SharedMap
  readonly #flushed: () => Promise<void>
  readonly #checkValue: (value: unknown) => void

  constructor(name: string, map: SharedMap, flushed: () => Promise<void>, checkValue: (value: unknown) => void) {
    this.name = name
    this.#map = map
    this.#flushed = flushed
    this.#checkValue = checkValue
  }

  get ready(): Promise<void> {
    return this.#map.ready
  }

  get size(): number {
    return this.#map.state.size
  }

  get(key: string): V | undefined {
    return valueIn(this.#map.state.get(key))
  }

  has(key: string): boolean {
    return this.#map.state.get(key) !== undefined
  }

  set(key: string, value: V): void {
    const isKey = typeof key === 'string' && key !== '' && key.isWellFormed() && Buffer.byteLength(key) <= MAX_KEY_BYTES
    if (!isKey) throw invalidOption('key', `a string of 1 to ${MAX_KEY_BYTES} bytes`)
    if (value === undefined) throw invalidOption('value', 'defined. To remove a key, use delete().')
    const bytes = pack(value, '$')
    if (bytes.length > MAX_VALUE_BYTES) {
      const text = `The value has ${bytes.length} bytes; the limit is ${MAX_VALUE_BYTES}.`
      throw new MeshError('ERR_MESSAGE_TOO_LARGE', text, { details: { key } })
    }
    this.#checkValue(value)
    this.#map.write(key, unpooled(bytes))
  }

  delete(key: string): boolean {
    return this.#map.write(key, undefined)
  }

  *entries(): IterableIterator<[key: string, value: V]> {
    for (const cell of this.#map.state.cells()) yield [cell.key, valueIn<V>(cell)!]
  }

  [Symbol.iterator](): IterableIterator<[key: string, value: V]> {
    return this.entries()
  }

  watch({ signal }: { signal?: AbortSignal } = {}): AsyncIterableIterator<GossipMapChange<V>> {
    const view = (key: string, cell: Cell | undefined): GossipMapChange<V> => {
      return { key, value: valueIn(cell), origin: cell && originOf(cell) }
    }
    return this.#map.watch(view, signal)
  }

  flush(): Promise<void> {
    return this.#flushed()
  }

  close(): void {
    this.#map.close()
  }
}

function valueIn<V>(cell: Cell | undefined): V | undefined {
  return cell && (unpackCopy(cell.value) as V)
}

function originOf({ writer }: Cell): string {
  const end = writer.indexOf('/')
  return end < 0 ? writer : writer.slice(0, end)
}
