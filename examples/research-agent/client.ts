// What a web server calls. Any replica can serve any request, because the voters keep the jobs.
import type { Agent, Node } from 'phoenix-mesh'
import { type Report, researcher } from './contracts.ts'

/** Orders a report. A repeat with the same `id` finds the first job. The budget includes the job's children. */
export async function submit(front: Agent, tenant: string, id: string, topic: string): Promise<void> {
  await front.client(researcher).research.submit(topic, { id, tenant, budget: { tokens: 100_000 } })
}

/** Yields the whole text so far after each token, until the job ends. */
export async function* follow(node: Node, agent: string, id: string): AsyncGenerator<string> {
  let [attempt, text] = [0, '']
  for await (const update of node.jobs.watch(agent, id)) {
    if (update.kind !== 'progress') continue
    if (update.attempt !== attempt) [attempt, text] = [update.attempt, '']
    text += update.progress
    yield text
  }
}

/** Yields the ids of the reports that wait for an approval. */
export async function* inbox(front: Agent): AsyncGenerator<string> {
  for await (const job of front.client(researcher).research.list({ waitingFor: 'approve' })) yield job.id
}

/** Approves a report, and waits for its final form. A double click counts once. */
export async function approve(front: Agent, id: string, by: string): Promise<Report> {
  const { research } = front.client(researcher)
  await research.notify(id, 'approve', { by }, { id: 'approval' })
  return research.result(id)
}
