import assert from 'node:assert/strict'
import { dashboardJobOperations } from '../../src/cli/operations/dashboard-job-operations.ts'
import type { Payload } from '../../src/index.ts'
import { jobsMesh, REPLICATED } from '../jobs/kit.ts'

describe("the dashboard's job operations", () => {
  it("have the permissions of the dashboard's node", async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    const peers = mesh.nodes.map(({ peerId }) => String(peerId))
    const allow = <A extends string>(action: A, from: string, to: string) =>
      ({ effect: 'allow', action, from, to }) as const
    const rules = [
      ...peers.slice(0, 3).map((voter) => allow('vote', voter, 'control-plane')),
      allow('host', peers[3]!, 'front'),
      allow('send', 'front', 'worker')
    ]
    for (const node of mesh.nodes.slice(0, 3)) node.authority.use(rules)
    await front.send('worker', 'secret', { ...REPLICATED, id: 'job' })
    const operations = dashboardJobOperations(mesh.nodes[4]!.jobs, () => assert.fail('No observer is needed.'))
    const call = async (name: string, params = {}): Promise<Payload> =>
      operations[name]!(params, new AbortController().signal)
    const job = { agent: 'worker', id: 'job' }

    assert.deepEqual([await call('dashboardJobCounts'), await call('dashboardJobs', job)], [[], { jobs: [] }])
    for (const name of ['dashboardJob', 'dashboardJobData', 'dashboardCancelJob', 'dashboardRetryJob'])
      await assert.rejects(call(name, job), { code: 'ERR_FORBIDDEN' }, name)
    await assert.rejects(call('dashboardJobTimeline', job), { code: 'ERR_FORBIDDEN' })
    await assert.rejects(call('dashboardJobStep', { ...job, name: 'ask', endedAt: 1 }), { code: 'ERR_FORBIDDEN' })
    await assert.rejects(call('dashboardSetPaused', { agent: 'worker', isPaused: true }), { code: 'ERR_FORBIDDEN' })
    assert.equal(await call('dashboardCountJobs', { action: 'cancel' }), 0)
    assert.deepEqual(
      await Array.fromAsync(await call('dashboardChangeJobs', { action: 'cancel' })).then((all) => all.at(-1)),
      0
    )
    assert.equal((await jobs.get('worker', 'job'))!.state, 'waiting')

    for (const node of mesh.nodes.slice(0, 3))
      node.authority.use([...rules, allow('admin', peers[4]!, 'control-plane')])
    assert.equal((await call('dashboardJobs', { id: 'job' })).jobs[0].owner, 'front')
    assert.deepEqual(await call('dashboardJobData', job), { text: '"secret"', cut: 0 })
    assert.equal(await call('dashboardCountJobs', { action: 'cancel' }), 1)
    await assert.rejects(call('dashboardCountJobs', { action: 'cancel', agnet: 'other' }), { code: 'ERR_USAGE' })
    assert.equal(await call('dashboardCancelJob', job), true)
  })

  it('list a complete id before the newer jobs that begin with it', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    for (const id of ['job', ...Array.from({ length: 25 }, (_, i) => `job${i}`)])
      await kit.front.send('worker', 1, { ...REPLICATED, id })
    const operations = dashboardJobOperations(kit.jobs, () => assert.fail('No observer is needed.'))
    const page: Payload = await operations['dashboardJobs']!({ id: 'job' }, new AbortController().signal)
    assert.deepEqual([page.jobs[0].id, page.jobs[1].id, page.jobs.length], ['job', 'job24', 21])
  })
})
