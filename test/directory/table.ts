import assert from 'node:assert/strict'
import { signHostRecord } from '../../protocols/directory/host-record.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Clock, Host, Timer } from '../../src/base/ports.ts'
import type { DirectoryInit, ProviderTable } from '../../src/directory/types.ts'
import type { Member, MemberRecord, MembershipEvent } from '../../src/membership/core/types.ts'

/** A manually advanced clock. */
export class ManualClock implements Clock {
  #now = 0
  #timers: Array<{ at: number; fn: () => void }> = []

  /** Time that only the wall clock has seen. */
  slept = 0
  now = () => 1_800_000_000_000 + this.#now + this.slept
  monotonic = () => this.#now
  endOfIteration = (fn: () => void) => void this.after(0, fn)

  after(ms: number, fn: () => void): Timer {
    const timer = { at: this.#now + ms, fn }
    this.#timers.push(timer)
    return { cancel: () => (this.#timers = this.#timers.filter((other) => other !== timer)) }
  }

  async advance(ms: number): Promise<void> {
    const end = this.#now + ms
    for (;;) {
      await settle()
      const next = this.#timers.sort((a, b) => a.at - b.at)[0]
      if (next === undefined || next.at > end) break
      this.#timers.shift()
      this.#now = Math.max(this.#now, next.at)
      next.fn()
    }
    this.#now = end
    await settle()
  }
}

const settle = () => new Promise((resolve) => setImmediate(resolve))

/** An in-memory DHT that counts calls and can be set to fail or block. */
export class TableInMemory implements ProviderTable {
  readonly providers = new Map<string, string[]>()
  readonly values = new Map<string, Uint8Array>()
  readonly calls: string[] = []
  readonly puts: Uint8Array[] = []
  refusesPuts = false
  failure: Error | undefined
  self = 'self'

  validate(): void {}
  select(): void {}

  async provide(key: string): Promise<void> {
    this.calls.push(`provide ${key}`)
    if (this.failure !== undefined) throw this.failure
  }

  async withdraw(key: string): Promise<void> {
    this.calls.push(`withdraw ${key}`)
  }

  async *findProviders(key: string): AsyncIterable<string> {
    this.calls.push(`find ${key}`)
    yield* this.providers.get(key) ?? []
    if (this.failure !== undefined) throw this.failure
  }

  async put(key: string, value: Uint8Array): Promise<number> {
    this.puts.push(value)
    this.calls.push(`put ${key}`)
    return this.refusesPuts ? 0 : 3
  }

  async get(key: string): Promise<Uint8Array | undefined> {
    this.calls.push(`get ${key}`)
    return this.values.get(key)
  }

  count(call: string): number {
    return this.calls.filter((made) => made.startsWith(call)).length
  }
}

/** A view of eight members, whose changes a test reports. */
export class FakeView {
  self: MemberRecord
  joins = 1
  crowded = false
  isFounder = false
  isJoined = true
  onCrowded = () => {}
  readonly entries = new Map<string, unknown>()
  readonly #listeners: Array<(event: MembershipEvent) => void> = []
  whenJoined = () => undefined
  set = (key: string, value: unknown) => this.entries.set(key, value).size
  delete = (key: string) => Number(this.entries.delete(key))

  constructor(peer: string, addresses: readonly string[] = []) {
    this.self = { peer, name: 'test', region: undefined, zone: undefined, addresses, incarnation: 1 }
  }

  members(): Member[] {
    return Array.from({ length: 8 }, (_, i) => this.memberOf(`member-${i}`))
  }

  contacts(): string[] {
    return this.members().map(({ record }) => record.peer)
  }

  member(peer: string): Member {
    return this.memberOf(peer)
  }

  memberOf(peer: string, incarnation = 1): Member {
    return { record: { ...this.self, peer, incarnation }, state: 'alive', version: 0, entries: new Map() }
  }

  subscribe(listener: (event: MembershipEvent) => void): () => void {
    this.#listeners.push(listener)
    return () => {}
  }

  emit(event: MembershipEvent): void {
    for (const listener of this.#listeners) listener(event)
  }
}

/** No member of a `FakeView` has a backlog, so the directory opens no link. */
export const NO_LINKS: DirectoryInit['links'] = { register: () => {}, to: () => assert.fail('a link was opened') }

/** A fake host that signs with its name, which is enough to detect forgery here. It reaches a `moved` peer once it has learned its addresses. */
export const hostOf = (peer: string, stopped = new Set<string>(), moved = new Set<string>()): Host =>
  ({
    peer,
    dial: async (target) => String(target),
    isConnected: (other) => !stopped.has(other) && !moved.has(other),
    learn: (other) => void moved.delete(other),
    sign: async () => new TextEncoder().encode(peer),
    verify: async (claimed: string, _bytes: Uint8Array, signature: Uint8Array) =>
      new TextDecoder().decode(signature) === claimed
  }) as Partial<Host> as Host

export async function blobOf(peer: string, expires: number, signer = peer): Promise<Uint8Array> {
  const record = {
    peer,
    name: '',
    region: undefined,
    zone: undefined,
    addresses: [`/memory/${peer}`],
    incarnation: 1,
    expires
  }
  return signHostRecord(record, async () => new TextEncoder().encode(signer))
}

export const unreachable = new MeshError('ERR_PEER_UNREACHABLE', 'nobody is there')
