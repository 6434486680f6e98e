/** Recognises a pool that has only broken workers, so that its backlog keeps its retries until a healthy one starts. */

import { BoundedMap } from '../../base/core/bounded-map.ts'
import { STALL_LIMIT_MS } from '../../delivery/core/failure-policy.ts'
import type { SendingComponents } from '../../delivery/sender/send-policy.ts'
import { mayHandle } from '../../routing/core/candidates.ts'
import type { Target } from '../../routing/core/target-group.ts'
import type { JobSend } from './job-send.ts'

/** Fewer failed jobs than this say more about the jobs than about their worker. */
const DISTRUST_AFTER_JOBS = 3
/** A catch-all handler can get any number of types. */
const MAX_TYPES = 1_024

/** By type: the sequence numbers of the jobs that a worker has failed, until its first success. */
type History = BoundedMap<string, Set<number> | 'succeeded'>

/**
 * A worker is *distrusted* for a type once it has failed several different jobs of that type and finished none. One
 * success makes it trusted for as long as it stays in the pool, so bad jobs fail without delay on a worker that works.
 */
export class WorkerTrust {
  readonly #components: Pick<SendingComponents, 'router' | 'clock'>
  readonly #histories = new WeakMap<Target, History>()

  constructor(components: Pick<SendingComponents, 'router' | 'clock'>) {
    this.#components = components
  }

  succeeded(send: JobSend): void {
    this.#historyOf(send)?.set(send.template.attributes.type, 'succeeded')
  }

  failed(send: JobSend): void {
    const { type } = send.template.attributes
    const history = this.#historyOf(send)
    const failed = history?.get(type) ?? new Set<number>()
    if (failed !== 'succeeded' && failed.size < DISTRUST_AFTER_JOBS) history?.set(type, failed.add(send.sequence))
  }

  /**
   * The least delay in ms before the job's retry. It is 0 unless only distrusted workers could take the job. It stays
   * within the submitter's retry options, and ends before `endsAt`, which is in ms since 1970.
   */
  leastDelay({ template }: JobSend, endsAt: number): number {
    const { router, clock } = this.#components
    const { name, operation, attributes, policy } = template
    const delay = Math.min(STALL_LIMIT_MS, policy.maxRetryDelay ?? STALL_LIMIT_MS)
    if (policy.strategy !== 'exponential' || clock.now() + delay >= endsAt) return 0
    const now = clock.monotonic()
    let isAnyDistrusted = false
    for (const member of router.group(name)?.members() ?? []) {
      if (!mayHandle(member, operation, now)) continue
      const failed = this.#histories.get(member.target)?.get(attributes.type)
      if (failed === undefined || failed === 'succeeded' || failed.size < DISTRUST_AFTER_JOBS) return 0
      isAnyDistrusted = true
    }
    return isAnyDistrusted ? delay : 0
  }

  /** Undefined if the job's worker has left the pool. */
  #historyOf({ template, worker }: JobSend): History | undefined {
    const target = this.#components.router.group(template.name)?.targets.get(worker)
    if (target === undefined) return undefined
    let history = this.#histories.get(target)
    if (history === undefined) this.#histories.set(target, (history = new BoundedMap(MAX_TYPES)))
    return history
  }
}
