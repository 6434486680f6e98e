/** The receipt of a replicated job. */

import type { Receipt } from '../../messaging/types.ts'

/** Waits for the end of a job. Resolves with its attempts and worker. */
export type AwaitJob = (agent: string, id: string) => Promise<{ attempts: number; worker: string | undefined }>

/** `settled` asks the control plane only when it is read. */
export class JobReceipt implements Receipt {
  readonly id: string
  readonly status: Receipt['status']
  readonly state: Receipt['state']
  readonly attempts: number
  readonly transport = 'none'
  readonly route = 'none'
  readonly peer: string
  readonly #agent: string
  readonly #awaitJob: AwaitJob
  #settled: Promise<Receipt> | undefined

  constructor(
    agent: string,
    id: string,
    status: Receipt['status'],
    awaitJob: AwaitJob,
    state?: Receipt['state'],
    attempts = 0,
    peer = ''
  ) {
    this.id = id
    this.status = status
    this.state = state
    this.attempts = attempts
    this.peer = peer
    this.#agent = agent
    this.#awaitJob = awaitJob
  }

  get settled(): Promise<Receipt> {
    if (this.status === 'delivered') return Promise.resolve(this)
    if (this.#settled !== undefined) return this.#settled
    this.#settled = this.#awaitJob(this.#agent, this.id).then(
      ({ attempts, worker }) =>
        new JobReceipt(this.#agent, this.id, 'delivered', this.#awaitJob, 'succeeded', attempts, worker)
    )
    // Reading the property must not cause an unhandled rejection.
    this.#settled.catch(() => {})
    return this.#settled
  }
}
