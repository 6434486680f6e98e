/** Chooses where a gateway keeps its callers' MCP tasks. */

import type { Agent } from '../../../agent/agent.ts'
import type { Clock } from '../../../base/ports.ts'
import type { TurnJobs } from '../../../jobs/turns.ts'
import type { McpOptions } from '../config.ts'
import { CallerTasks, TASK_TTL_MS } from './caller-tasks.ts'
import { MemoryTasks } from './memory-store.ts'
import { ReplicatedStore } from './replicated-store.ts'

export interface GatewayTasksOptions {
  readonly storage: McpOptions['tasks']
  readonly clock: Pick<Clock, 'now' | 'after'>
  readonly maxBytes: number
  jobs(caller: string): TurnJobs
}

export class GatewayTasks {
  readonly #options: GatewayTasksOptions
  readonly #memory: MemoryTasks

  constructor(options: GatewayTasksOptions) {
    this.#options = options
    this.#memory = new MemoryTasks(options.clock, options.maxBytes)
  }

  of(owner: string, sender: () => Agent): CallerTasks {
    const { storage, clock, jobs } = this.#options
    const store =
      storage === 'replicated'
        ? new ReplicatedStore({ owner, sender, clock, jobs: jobs(owner), ttl: TASK_TTL_MS })
        : this.#memory.storeOf(owner, sender)
    return new CallerTasks(store, sender)
  }

  /** Resolves when the tasks that would be lost with this process have ended. */
  drain(): Promise<void> {
    return this.#memory.drain()
  }

  stop(): void {
    this.#memory.stop()
  }
}
