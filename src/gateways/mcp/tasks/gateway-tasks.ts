/** Chooses where a gateway keeps its callers' MCP tasks. */

import type { Agent } from '../../../agent/agent.ts'
import type { Clock } from '../../../base/ports.ts'
import type { TurnJobs } from '../../../jobs/turns.ts'
import type { McpOptions } from '../config.ts'
import { TASK_TTL_MS } from './caller-tasks.ts'
import { MemoryTasks } from './memory-store.ts'
import { ReplicatedStore } from './replicated-store.ts'
import type { TaskStore } from './store.ts'

export interface GatewayTasksOptions {
  readonly storage: McpOptions['tasks']
  readonly clock: Pick<Clock, 'now' | 'after'>
  readonly maxBytes: number
  jobs(caller: string): TurnJobs
  readonly onLocalTask?: () => void
}

export class GatewayTasks {
  readonly #options: GatewayTasksOptions
  readonly #memory: MemoryTasks

  constructor(options: GatewayTasksOptions) {
    this.#options = options
    this.#memory = new MemoryTasks(options.clock, options.maxBytes, options.onLocalTask)
  }

  /** The tasks of the caller that `sender` acts for. */
  storeOf(sender: () => Agent): TaskStore {
    const owner = sender().name
    const { storage, clock, jobs } = this.#options
    const local = this.#memory.storeOf(owner, sender)
    if (storage !== 'replicated') return local
    const replicated = new ReplicatedStore({ owner, sender, clock, jobs: jobs(owner), ttl: TASK_TTL_MS })
    return withPinnedTasks(replicated, local)
  }

  get abandoned(): number {
    return this.#memory.working
  }

  /** Resolves when the tasks that would be lost with this process have ended. */
  drain(): Promise<void> {
    return this.#memory.drain()
  }

  stop(): void {
    this.#memory.stop()
  }
}

/** A replicated job cannot name its host, so a task that must run on one stays in this gateway's memory. */
function withPinnedTasks(replicated: TaskStore, local: TaskStore): TaskStore {
  const storeOf = async (id: string): Promise<TaskStore> => ((await local.get(id)) === undefined ? replicated : local)
  return {
    start: ({ peer, ...call }) => (peer === undefined ? replicated.start(call) : local.start({ ...call, peer })),
    get: async (id) => (await local.get(id)) ?? replicated.get(id),
    changed: async (known, signal) => (await storeOf(known.id)).changed(known, signal),
    cancel: async (id) => (await storeOf(id)).cancel(id),
    forget: (id) => local.forget?.(id),
    async *ids() {
      yield* local.ids()
      yield* replicated.ids()
    }
  }
}
