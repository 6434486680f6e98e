import assert from 'node:assert/strict'
import { join } from 'node:path'
import { createNode } from '../../../src/index.ts'
import type { Client } from './client.ts'
import type { Deployment } from './deployment.ts'

const FORBIDDEN = { code: 'ERR_FORBIDDEN' }
const JOBS = '/replicated/jobs/assistant'
const WAIT = { timeout: 120_000 }

/** `jobId` is a job of `app`. */
export async function assertClientsRefused(mesh: Deployment, app: Client, reviewer: Client, jobId: string) {
  const schedule = JSON.stringify({ cron: '@daily', agent: 'assistant', type: 'turn' })
  const statuses = {
    noToken: (await fetch(`${mesh.endpoints[0]}${JOBS}/${jobId}`)).status,
    appApproves: (await app.post({ type: 'approve', key: 'post' })).status,
    appWorks: (await app.fetch('/agents/assistant/jobs', { method: 'POST' })).status,
    appReplacesSchedule: (await app.fetch('/replicated/schedules/nightly', { method: 'PUT', body: schedule })).status,
    reviewerTalks: (await reviewer.post({ type: 'turn', key: 'ada' }, { text: 'hello' })).status,
    reviewerReads: (await reviewer.fetch(`${JOBS}/${jobId}`)).status
  }
  const { noToken, ...others } = statuses
  assert.equal(noToken, 401)
  for (const [attempt, status] of Object.entries(others)) assert.equal(status, 403, attempt)
}

/** These nodes have a role's certificate and no rules, so each refusal comes from the deployment. */
export async function assertRolesRefused(mesh: Deployment): Promise<void> {
  await using web = await createNode(mesh.optionsOf('web'))
  await using worker = await createNode(mesh.optionsOf('worker'))
  await using voter = await createNode(mesh.optionsOf('voter'))

  for (const node of [web, voter]) {
    const agent = await node.agent('assistant', { coordinated: true, ...WAIT })
    await assert.rejects(agent.state.get('draft/post'), FORBIDDEN)
    await assert.rejects(agent.send('assistant', null, { durable: 'replicated', type: 'digest', ...WAIT }), FORBIDDEN)
  }
  for (const node of [worker, voter]) {
    const agent = await node.agent('reviewer')
    await assert.rejects(agent.send('assistant', null, { durable: 'replicated', type: 'approve', ...WAIT }), FORBIDDEN)
  }
  await assert.rejects(worker.jobs.get('assistant', 'draft', WAIT), FORBIDDEN)
  await assert.rejects(web.jobs.limit({ agent: 'assistant' }, { concurrency: 1, ...WAIT }), FORBIDDEN)
  await assert.rejects(worker.jobs.limit({ resource: 'tokens' }, { rate: 1, ...WAIT }), FORBIDDEN)
  await assert.rejects(worker.placement.place('assistant', worker.peerId, WAIT), FORBIDDEN)

  await using judge = await createNode({ authority: join(mesh.path, 'roles.yaml'), start: false })
  const allowed = (action: 'vote' | 'admin', to: string): string[] =>
    ['voter', 'web', 'worker'].filter((role) => judge.authority.explain(role, action, to, { role }).allowed)
  assert.deepEqual([allowed('vote', 'control-plane'), allowed('admin', 'assistant')], [['voter'], ['worker']])
}
