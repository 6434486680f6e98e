/** An HTTP worker that never fails, and repeats each request until a gateway answers it. */

import type { Response } from './balancer.ts'
import type { Cluster } from './cluster.ts'

export const AGENT = 'writer'
export const STEPS = [0, 1, 2]
const RETRY_MS = 100

export class Worker {
  /** The id of each job that it has begun, and the name of each step that it has paid for. */
  readonly work: string[] = []
  isStopped = false
  readonly #cluster: Cluster

  constructor(cluster: Cluster) {
    this.#cluster = cluster
  }

  async run(): Promise<void> {
    while (!this.isStopped) {
      const { status, body } = await this.#insist(`/agents/${AGENT}/jobs?confirm=true`)
      if (status !== 200) continue
      const { id, event } = JSON.parse(body)
      if ((await this.#insist(`/jobs/${id}/extend`, undefined, 0)).status === 410) continue
      const job = { path: `/jobs/${id}`, isOver: false }
      void this.#keepLease(job)
      await this.#handle(job.path, event.id)
      job.isOver = true
    }
  }

  async #handle(path: string, id: string): Promise<void> {
    const cluster = this.#cluster
    this.work.push(id)
    for (const step of STEPS) {
      if ((await this.#insist(`${path}/step?name=${step}`)).status === 204) {
        this.work.push(`${id}/${step}`)
        await cluster.balancer.sleep(cluster.chance.pick([5, 300, 2_000]))
        await this.#insist(`${path}/store?name=${step}`, step)
      }
      await this.#insist(`${path}/progress?index=${step}`, step)
    }
    await this.#insist(`${path}/reply`, id)
  }

  async #keepLease(job: { path: string; isOver: boolean }): Promise<void> {
    while (!job.isOver && !this.isStopped && (await this.#insist(`${job.path}/extend`)).status !== 410);
  }

  async #insist(path: string, data?: unknown, wait = 1): Promise<Response> {
    for (;;) {
      const response = await this.#cluster.balancer.post(path, data, wait)
      if (response.status > 204) this.#cluster.note(`${path.split('/').at(-1)}: ${response.status} ${response.body}`)
      if (response.status < 500 || this.isStopped) return response
      await this.#cluster.balancer.sleep(RETRY_MS)
    }
  }
}
