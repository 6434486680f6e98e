/** Finds the id that a remote agent has given to a client's context. */

import type { Task } from '@a2a-js/sdk'
import { propertyOf } from '../../../protocols/errors.ts'
import { sleep } from '../../base/deadline.ts'
import type { GatewayComponents } from '../gateway.ts'
import { ReplicatedTasks } from '../tasks/replicated-tasks.ts'
import { MAX_OPENING_MS } from './conventions.ts'
import { derivedId, mirroredId } from './message-identity.ts'
import { JobTasks } from './tasks/job-tasks.ts'
import type { Feed, Session, TaskStore } from './tasks/task-store.ts'

/** After this many tasks have failed to open a context, only the relay's memory has its id. */
const MAX_CLAIMS = 32
/** How long after its claim a task may be stored. */
const CLAIM_GRACE_MS = 5_000
const CLAIM_POLL_MS = 50

/**
 * Reads the id from an earlier task of the same caller and context, so it outlives the relay. Among replicated tasks,
 * a generated context id names its first task. Otherwise tasks claim the context one after another, until one has opened it.
 */
export class RemoteContexts {
  readonly #local: TaskStore
  readonly #components: Pick<GatewayComponents, 'jobs' | 'clock'> | undefined

  /** `components` is given if tasks are replicated. */
  constructor(local: TaskStore, components: Pick<GatewayComponents, 'jobs' | 'clock'> | undefined) {
    this.#local = local
    this.#components = components
  }

  /** Undefined if `task` is to open the context. `type` is one that the caller may send to the agent. */
  async find(session: Session, task: Task, type: string): Promise<string | undefined> {
    const signal = AbortSignal.timeout(MAX_OPENING_MS)
    for await (const feed of this.#earlierTasks(session, task, type)) {
      if (feed?.task.contextId !== task.contextId) continue
      const { record, isRunning, steps } = feed
      if (isRunning && !record.remote)
        for await (const step of steps(signal)) if (record.remote || step.endsResponse) break
      if (record.remote) return record.remote.contextId
    }
    return undefined
  }

  async *#earlierTasks(session: Session, { id, contextId }: Task, type: string): AsyncGenerator<Feed | undefined> {
    for (const each of (await this.#local.list(session)).reverse()) {
      if (each.contextId === contextId) yield this.#local.open(session, each.id)
    }
    if (this.#components === undefined) return
    const { userName: owner, proxy: sender, agent } = session
    const { clock, jobs } = this.#components
    // A context outlasts its tasks, for as long as the control plane retains their jobs.
    const ttl = Number.POSITIVE_INFINITY
    const tasks = new JobTasks(this.#components, ttl)
    yield tasks.open(session, mirroredId(contextId)).catch(skipForbidden)
    const claims = new ReplicatedTasks({ protocol: 'a2a-context', owner, sender, jobs: jobs(owner), clock, ttl })
    for (let number = 1; number <= MAX_CLAIMS; number++) {
      const claim = await claims.claim({ agent, id: derivedId(contextId, number) }, type, id).catch(skipForbidden)
      if (claim === undefined) continue
      if (claim.record === id) return
      let feed: Feed | undefined
      while (!(feed = await tasks.open(session, String(claim.record)).catch(skipForbidden))) {
        if (Math.abs(clock.now() - claim.createdAt) > CLAIM_GRACE_MS) break
        await sleep(clock, CLAIM_POLL_MS)
      }
      yield feed
    }
  }
}

/** Under access rules, a name that no `host` rule binds is a different caller at each gateway. */
function skipForbidden(error: unknown): undefined {
  if (propertyOf(error, 'code') !== 'ERR_FORBIDDEN') throw error
}
