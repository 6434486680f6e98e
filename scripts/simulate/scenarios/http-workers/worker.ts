/** An HTTP worker that never fails, and repeats each request until a gateway answers it. */

import type { Response } from './balancer.ts'
import type { Cluster } from './cluster.ts'

export const AGENT = 'writer'
export const STEPS = [0, 1, 2]
export const STEP_MS = [5, 300, 2_000]
export const RETRY_MS = 100

export interface JobData {
  /** The number of progress values after each step. */
  readonly parts: number
  /** It is also the value of one step. */
  readonly padding: string
}

export class Worker {
  /** The id of each job that it has begun, and the name of each step that it has paid for. */
  readonly work: string[] = []
  isStopped = false
  readonly cluster: Cluster

  constructor(cluster: Cluster) {
    this.cluster = cluster
  }

  stop(): void {
    this.isStopped = true
  }

  record(work: string): void {
    this.cluster.note(`run ${work}`)
    this.work.push(work)
  }

  async run(): Promise<void> {
    while (!this.isStopped) {
      const { status, body } = await this.#insist(`/agents/${AGENT}/jobs?confirm=true`)
      if (status !== 200) continue
      const { id, event } = JSON.parse(body)
      if ((await this.#insist(`/jobs/${id}/extend`, undefined, 0)).status === 410) continue
      const job = { path: `/jobs/${id}`, isOver: false }
      void this.#keepLease(job)
      await this.#handle(job.path, event.id, event.data)
      job.isOver = true
    }
  }

  async #handle(path: string, id: string, { parts }: JobData): Promise<void> {
    const { cluster } = this
    this.record(id)
    for (const step of STEPS) {
      if ((await this.#insist(`${path}/step?name=${step}`)).status === 204) {
        this.record(`${id}/${step}`)
        await cluster.balancer.sleep(cluster.chance.pick(STEP_MS))
        await this.#insist(`${path}/store?name=${step}`, step)
      }
      for (let index = step * parts; index < (step + 1) * parts; index++)
        await this.#insist(`${path}/progress?index=${index}`, index)
    }
    await this.#insist(`${path}/reply`, id)
  }

  async #keepLease(job: { path: string; isOver: boolean }): Promise<void> {
    while (!job.isOver && !this.isStopped && (await this.#insist(`${job.path}/extend`)).status !== 410);
  }

  async #insist(path: string, data?: unknown, wait = 1): Promise<Response> {
    for (;;) {
      const response = await this.cluster.balancer.post(path, data, wait)
      if (response.status > 204) this.cluster.note(`${path.split('/').at(-1)}: ${response.status} ${response.body}`)
      if (response.status < 500 || this.isStopped) return response
      await this.cluster.balancer.sleep(RETRY_MS)
    }
  }
}
