import type { Change } from '../../base/core/change.ts'
import type { RandomSource } from '../../base/ports.ts'
import { unpooled } from '../../base/unpooled.ts'
import { systemRng } from '../../system/random.ts'
import { closedError } from '../errors.ts'
import type { Store } from '../types.ts'

/** Creates the in-memory store of a node that has no data folder. */
export function createMemoryStore(rng: RandomSource = systemRng): Store {
  return new MemoryStore(rng)
}

class MemoryStore implements Store {
  readonly durable = false
  readonly #values = new Map<string, { value: Uint8Array; version: number }>()
  #version = 0
  #closed = false
  readonly #rng: RandomSource
  #id: string | undefined

  constructor(rng: RandomSource) {
    this.#rng = rng
  }

  get id(): string {
    this.#id ??= Buffer.from(this.#rng.bytes(16)).toString('hex')
    return this.#id
  }

  async get(key: string): Promise<Uint8Array | undefined> {
    if (this.#closed) throw closedError()
    return this.#values.get(key)?.value
  }

  version(key: string): number {
    return this.#values.get(key)?.version ?? 0
  }

  async write(changes: readonly Change[]): Promise<void> {
    if (this.#closed) throw closedError()
    this.writeLater(changes)
  }

  writeLater(changes: readonly Change[]): void {
    if (this.#closed) return
    const version = ++this.#version
    for (const { key, value } of changes) {
      if (value === undefined) this.#values.delete(key)
      else this.#values.set(key, { value: unpooled(value), version })
    }
  }

  async sync(): Promise<void> {
    if (this.#closed) throw closedError()
  }

  keys(prefix: string): string[] {
    return [...this.#values.keys()].filter((key) => key.startsWith(prefix))
  }

  async *entries(prefix: string): AsyncGenerator<readonly [string, Uint8Array]> {
    if (this.#closed) throw closedError()
    const found = [...this.#values].filter(([key]) => key.startsWith(prefix))
    found.sort(([a], [b]) => (a < b ? -1 : 1))
    for (const [key, { value }] of found) yield [key, value]
  }

  async close(): Promise<void> {
    this.#closed = true
    this.#values.clear()
  }
}
