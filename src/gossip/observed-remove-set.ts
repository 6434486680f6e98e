import { pack, unpack } from '../../protocols/envelope/messagepack.ts'
import { MeshError } from '../../protocols/errors.ts'
import { MAX_KEY_BYTES } from '../../protocols/gossip/constants.ts'
import type { SharedMap } from './shared-map.ts'
import type { GossipSet, GossipSetChange } from './types.ts'

const PRESENT = new Uint8Array(0)

/** The public `GossipSet`: a replicated map whose keys are the elements, encoded as base64url MessagePack. */
export class ObservedRemoveSet<T> implements GossipSet<T> {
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

  has(value: T): boolean {
    return this.#map.state.get(keyOf(value)) !== undefined
  }

  add(value: T): void {
    const key = keyOf(value)
    if (key.length > MAX_KEY_BYTES) {
      throw new MeshError(
        'ERR_MESSAGE_TOO_LARGE',
        `The set element exceeds the limit of ${(MAX_KEY_BYTES * 3) / 4} bytes.`
      )
    }
    this.#checkValue(value)
    this.#map.write(key, PRESENT)
  }

  delete(value: T): boolean {
    return this.#map.write(keyOf(value), undefined)
  }

  *values(): IterableIterator<T> {
    for (const { key } of this.#map.state.cells()) yield elementOf(key)
  }

  [Symbol.iterator](): IterableIterator<T> {
    return this.values()
  }

  watch({ signal }: { signal?: AbortSignal } = {}): AsyncIterableIterator<GossipSetChange<T>> {
    return this.#map.watch((key, cell) => ({ value: elementOf<T>(key), present: cell !== undefined }), signal)
  }

  flush(): Promise<void> {
    return this.#flushed()
  }

  close(): void {
    this.#map.close()
  }
}

function keyOf(value: unknown): string {
  return Buffer.from(pack(value, '$')).toString('base64url')
}

/** Throws `ERR_MALFORMED`. */
export function elementOf<T>(key: string): T {
  return unpack(new Uint8Array(Buffer.from(key, 'base64url'))) as T
}
