/** Keeps MCP tasks in the gateway's memory. */

import { randomUUID } from 'node:crypto'
import { MeshError } from '../../../../protocols/errors.ts'
import type { Agent } from '../../../agent/agent.ts'
import { abortable } from '../../../base/deadline.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import { authorOf } from '../../../messaging/source.ts'
import { toJsonValue } from '../../json-values.ts'
import { type EvictableTasks, makeRoom } from '../../tasks/eviction.ts'
import type { StoredTask, TaskCall, TaskStore } from './store.ts'

const MAX_TASKS = 1_000
/** The size budget of all tasks, in multiples of the largest one. */
const MAX_FULL_TASKS = 8
/** An allowance for the objects that hold one part. */
const PART_BYTES = 64

interface Entry {
  readonly owner: string
  readonly abort: AbortController
  readonly expiry: Timer
  task: StoredTask
  changed: PromiseWithResolvers<void>
  bytes: number
}

/** The tasks of all callers, bounded in number, size and age. Only expiry removes a working task. */
export class MemoryTasks {
  readonly #clock: Pick<Clock, 'now' | 'after'>
  readonly #maxBytes: number
  readonly #onStart: (() => void) | undefined
  /** Oldest first. */
  readonly #entries = new Map<string, Entry>()
  readonly #running = new Set<Promise<void>>()
  #bytes = 0

  constructor(clock: Pick<Clock, 'now' | 'after'>, maxBytes: number, onStart?: () => void) {
    this.#onStart = onStart
    this.#clock = clock
    this.#maxBytes = maxBytes
  }

  storeOf(owner: string, sender: () => Agent): TaskStore {
    const find = (id: string): Entry | undefined => {
      const entry = this.#entries.get(id)
      return entry?.owner === owner ? entry : undefined
    }
    return {
      start: async (call) => this.#start(owner, sender(), call),
      get: async (id) => find(id)?.task,
      changed: async (known, signal) => {
        const entry = find(known.id)
        if (entry?.task === known) await abortable(entry.changed.promise, signal)
      },
      cancel: async (id) => this.#end(find(id), 'cancelled'),
      forget: (id) => this.#delete(find(id)),
      ids: () => [...this.#entries.keys()].filter(find).reverse()
    }
  }

  get working(): number {
    return [...this.#entries.values()].filter(({ task }) => task.state === 'working').length
  }

  async drain(): Promise<void> {
    while (this.#running.size > 0) await Promise.all(this.#running)
  }

  stop(): void {
    for (const entry of this.#entries.values()) this.#delete(entry)
  }

  #start(owner: string, sender: Agent, call: TaskCall): string {
    const { agent, type, record } = call
    const bytes = sizeOf(call.data)
    this.#makeRoom(owner, 1, bytes)
    this.#onStart?.()
    const id = randomUUID()
    const now = this.#clock.now()
    const progress = { parts: [], version: 0, error: undefined, worker: undefined }
    const entry: Entry = {
      owner,
      abort: new AbortController(),
      expiry: this.#clock.after(record.ttl, () => this.#delete(entry)),
      task: { id, agent, type, record, state: 'working', createdAt: now, updatedAt: now, ...progress },
      changed: Promise.withResolvers(),
      bytes: 0
    }
    this.#entries.set(id, entry)
    this.#charge(entry, bytes)
    const running = this.#run(entry, sender, call)
      .then(
        () => this.#end(entry, 'completed'),
        (error: unknown) => this.#end(entry, 'failed', error)
      )
      .finally(() => this.#running.delete(running))
    this.#running.add(running)
    return id
  }

  async #run(entry: Entry, sender: Agent, { agent, peer, data, record, ...options }: TaskCall): Promise<void> {
    const { signal } = entry.abort
    const parts: unknown[] = []
    let partBytes = 0
    for await (const part of sender.stream({ name: agent, peer }, data, { ...options, signal, timeout: record.ttl })) {
      if (signal.aborted) return
      if (record.kind === 'hosted') {
        this.#charge(entry, -partBytes)
        partBytes = parts.length = 0
      }
      const bytes = sizeOf(part.data)
      partBytes += bytes
      // A small part must not count for more than it does in a call without a task.
      if (partBytes - PART_BYTES * (parts.length + 1) > this.#maxBytes) {
        const message = `The output does not fit in one tool result of ${this.#maxBytes} bytes (limits.messageBytes).`
        throw new MeshError('ERR_MESSAGE_TOO_LARGE', message)
      }
      this.#makeRoom(entry.owner, 0, bytes)
      this.#charge(entry, bytes)
      parts.push(part.data)
      this.#update(entry, { parts, version: entry.task.version + 1, worker: authorOf(part.source).peer })
    }
  }

  #end(entry: Entry | undefined, state: StoredTask['state'], error?: unknown): void {
    if (entry?.task.state !== 'working') return
    this.#update(entry, { state, error })
    entry.abort.abort()
  }

  #update(entry: Entry, change: Partial<StoredTask>): void {
    entry.task = { ...entry.task, ...change, updatedAt: this.#clock.now() }
    entry.changed.resolve()
    entry.changed = Promise.withResolvers()
  }

  #charge(entry: Entry, bytes: number): void {
    entry.bytes += bytes
    this.#bytes += bytes
  }

  #makeRoom(owner: string, count: number, bytes: number): void {
    const tasks: EvictableTasks<Entry> = {
      entries: () => this.#entries.values(),
      ownerOf: (entry) => entry.owner,
      isIdle: ({ task }) => task.state !== 'working',
      evict: ([oldest]) => this.#delete(oldest)
    }
    const number = { limit: MAX_TASKS, total: () => this.#entries.size, sizeOf: () => 1 }
    const size = { limit: MAX_FULL_TASKS * this.#maxBytes, total: () => this.#bytes, sizeOf: (e: Entry) => e.bytes }
    if (makeRoom(tasks, number, owner, count) && makeRoom(tasks, size, owner, bytes)) return
    const remedy = "Retry later, or set mcp.tasks to 'replicated'."
    throw new MeshError('ERR_LIMIT', `Running tasks fill this caller's share of the gateway's memory. ${remedy}`)
  }

  #delete(entry: Entry | undefined): void {
    if (entry === undefined || !this.#entries.delete(entry.task.id)) return
    this.#end(entry, 'cancelled')
    this.#bytes -= entry.bytes
    entry.expiry.cancel()
  }
}

function sizeOf(data: unknown): number {
  return PART_BYTES + Buffer.byteLength(typeof data === 'string' ? data : (JSON.stringify(toJsonValue(data)) ?? ''))
}
