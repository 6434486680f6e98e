/** The public gossip map and set, which are views of a `SharedMap`. */

import { pack, unpack, unpackCopy } from '../../protocols/envelope/messagepack/messagepack.ts'
import { MeshError } from '../../protocols/errors.ts'
import { MAX_KEY_BYTES, MAX_VALUE_BYTES } from '../../protocols/gossip/constants.ts'
import type { Cell } from '../../protocols/gossip/messages.ts'
import { invalidOption } from '../base/core/option-errors.ts'
import { unpooled } from '../base/unpooled.ts'
import type { Opening, SharedMap } from './shared-map.ts'
import type { GossipMap, GossipMapChange, GossipSet, GossipSetChange, Replicated } from './types.ts'

/** What the public map and set share. */
abstract class Collection implements Replicated {
  readonly name: string
  protected readonly map: SharedMap
  /** Ends when the map is closed. The same replica may be opened again later. */
  protected readonly opening: Opening

  constructor(name: string, map: SharedMap) {
    this.name = name
    this.map = map
    this.opening = map.opening
  }

  get ready(): Promise<void> {
    return this.map.ready
  }

  get size(): number {
    return this.map.read().size
  }

  flush(): Promise<void> {
    return this.map.flush()
  }

  close(): void {
    this.map.close(this.opening)
  }

  protected write(key: string, value: Uint8Array | undefined): boolean {
    return this.map.write(key, value, this.opening)
  }
}

/** The public `GossipMap`. Values are stored as MessagePack, so each read returns a copy. */
export class LastWriterWinsMap<V> extends Collection implements GossipMap<V> {
  get(key: string): V | undefined {
    return valueIn(this.map.lookUp(key))
  }

  has(key: string): boolean {
    return this.map.lookUp(key) !== undefined
  }

  set(key: string, value: V): void {
    if (!isKey(key)) throw invalidOption('key', `a string of 1 to ${MAX_KEY_BYTES} bytes`)
    if (value === undefined) throw invalidOption('value', 'defined. To remove a key, use delete().')
    const bytes = pack(value, '$')
    if (bytes.length > MAX_VALUE_BYTES) {
      const text = `The value has ${bytes.length} bytes; the limit is ${MAX_VALUE_BYTES}.`
      throw new MeshError('ERR_MESSAGE_TOO_LARGE', text, { details: { key } })
    }
    this.write(key, unpooled(bytes))
  }

  delete(key: string): boolean {
    return isKey(key) && this.write(key, undefined)
  }

  *entries(): IterableIterator<[key: string, value: V]> {
    for (const cell of this.map.read().cells()) yield [cell.key, valueIn<V>(cell)!]
  }

  [Symbol.iterator](): IterableIterator<[key: string, value: V]> {
    return this.entries()
  }

  watch({ signal }: { signal?: AbortSignal } = {}): AsyncIterableIterator<GossipMapChange<V>> {
    const view = (key: string, cell: Cell | undefined): GossipMapChange<V> => {
      return { key, value: valueIn(cell), origin: cell && originOf(cell) }
    }
    return this.map.watch(view, signal, this.opening)
  }
}

function isKey(key: string): boolean {
  return typeof key === 'string' && key !== '' && key.isWellFormed() && Buffer.byteLength(key) <= MAX_KEY_BYTES
}

function valueIn<V>(cell: Cell | undefined): V | undefined {
  return cell && (unpackCopy(cell.value) as V)
}

function originOf({ writer }: Cell): string {
  const end = writer.indexOf('/')
  return end < 0 ? writer : writer.slice(0, end)
}

const PRESENT = new Uint8Array(0)

/** The public `GossipSet`: a replicated map whose keys are the elements, encoded as base64url MessagePack. */
export class ObservedRemoveSet<T> extends Collection implements GossipSet<T> {
  has(value: T): boolean {
    return this.map.read().get(keyOf(value)) !== undefined
  }

  add(value: T): void {
    const key = keyOf(value)
    if (key.length > MAX_KEY_BYTES) {
      throw new MeshError(
        'ERR_MESSAGE_TOO_LARGE',
        `The set element exceeds the limit of ${(MAX_KEY_BYTES * 3) / 4} bytes.`
      )
    }
    this.write(key, PRESENT)
  }

  delete(value: T): boolean {
    return this.write(keyOf(value), undefined)
  }

  *values(): IterableIterator<T> {
    for (const { key } of this.map.read().cells()) yield elementOf(key)
  }

  [Symbol.iterator](): IterableIterator<T> {
    return this.values()
  }

  watch({ signal }: { signal?: AbortSignal } = {}): AsyncIterableIterator<GossipSetChange<T>> {
    return this.map.watch(
      (key, cell) => ({ value: elementOf<T>(key), present: cell !== undefined }),
      signal,
      this.opening
    )
  }
}

function keyOf(value: unknown): string {
  return Buffer.from(pack(value, '$')).toString('base64url')
}

/** Throws `ERR_MALFORMED`. */
export function elementOf<T>(key: string): T {
  return unpack(new Uint8Array(Buffer.from(key, 'base64url'))) as T
}
