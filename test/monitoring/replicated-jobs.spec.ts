import assert from 'node:assert/strict'
import type { Context, MeshObserver, Message, Node } from '../../src/index.ts'
import { jobsMesh, REPLICATED } from '../jobs/kit.ts'

const TRACE_ID = 'ab'.repeat(16)
const TRACED = { ...REPLICATED, trace: { traceparent: `00-${TRACE_ID}-${'cd'.repeat(8)}-01` } }

async function standing(observer: MeshObserver, traceId = TRACE_ID) {
  const { outcome, error, retries } = (await observer.traces.get(traceId))!
  return [outcome, error, retries]
}

describe('monitoring of replicated jobs', () => {
  for (const kind of ['receive', 'handle'] as const) {
    it(`keeps the attempts of a ${kind} handler in the submitter's trace, after the submitter and the leader die [slow]`, async () => {
      await using kit = await jobsMesh()
      const { mesh, front } = kit
      const node = mesh.nodes[4]!
      const attempts: number[] = []
      const work = async (_: Message, { attempt, signal }: Context): Promise<void> => {
        attempts.push(attempt)
        if (attempt === 1) throw new Error()
        await mesh.sleep(30_000)
        signal.throwIfAborted()
      }
      await node.agent('worker', { [kind]: { work } })
      await using observer = await node.observe()
      await front.send('worker', 0, { ...TRACED, id: 'job' })
      await mesh.advance(5_000)
      assert.deepEqual(await standing(observer), ['running', undefined, 1])
      assert.deepEqual((await observer.jobs.list({ state: 'running' })).jobs, [])
      mesh.crash(await kit.leader())
      mesh.crash(3)
      await node.jobs.result('worker', 'job')
      await mesh.advance(3_000)
      assert.deepEqual(attempts, [1, 2])
      assert.deepEqual(await standing(observer), ['succeeded', undefined, 1])
      const { spans } = (await observer.traces.get(TRACE_ID))!
      assert.deepEqual(
        spans.map(({ depth, operation, messageId }) => `${depth} ${operation} ${messageId}`),
        ['0 send job', '1 process job', '1 process job', '1 settle job']
      )
    })
  }

  it('reads the outcome from the control plane if no remaining span has it', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    await front.send('worker', 0, { ...TRACED, id: 'job' })
    await jobs.cancel('worker', 'job')
    mesh.crash(await kit.leader())
    await mesh.advance(10_000)
    await using observer = await mesh.nodes[4]!.observe()
    const listed = () => observer.traces.list().find(({ traceId }) => traceId === TRACE_ID)!
    await kit.until(() => listed().outcome === 'cancelled')
    assert.equal(listed().spanCount, 1)
    await jobs.retry('worker', 'job')
    assert.deepEqual(await standing(observer), ['waiting', undefined, 0])
    for (const voter of [0, 1, 2]) mesh.crash(voter)
    assert.equal((await observer.traces.get(TRACE_ID))!.outcome, 'waiting', 'a lost quorum does not hide the trace')
  })

  it('finds the failures of an unsampled job by the trace id in its record [slow]', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    await mesh.nodes[4]!.agent('worker', {
      receive: ({ data }, { attempt }) => {
        if (attempt <= data) throw Object.assign(new Error(), { code: 'EBUSY' })
      }
    })
    const sent = [
      await front.send('worker', 1, REPLICATED),
      await front.send('worker', 9, { ...REPLICATED, id: 'dead', maxRetries: 1 }),
      await front.send('worker', 9, { ...REPLICATED, id: 'later', retryDelay: 100_000 })
    ]
    await mesh.advance(10_000)
    await using observer = await mesh.nodes[3]!.observe()
    const standings: unknown[] = []
    for (const { id } of sent) standings.push(await standing(observer, (await jobs.get('worker', id))!.traceId))
    assert.deepEqual(standings, [
      ['succeeded', undefined, 1],
      ['failed', 'EBUSY', 1],
      ['waiting', undefined, 1]
    ])
  })

  it('reports the group that keeps the jobs', async () => {
    await using kit = await jobsMesh()
    const leader = kit.mesh.nodes[await kit.leader()]!
    await using observer = await kit.mesh.nodes[3]!.observe()
    const group = observer.snapshot().groups.find(({ name }) => name === 'control-plane/jobs')!
    assert.deepEqual([group.leader, group.members.length], [String(leader.peerId), 3])
    const { values } = leader.metrics().find(({ name }) => name === 'phoenix_consensus_leader')!
    assert.equal(values.find(({ labels }) => labels?.['group'] === 'control-plane/jobs')!.value, 1)
  })

  it('exports the number of jobs from the leader only', async () => {
    await using kit = await jobsMesh()
    const { mesh, front } = kit
    for (const delay of [undefined, undefined, 1e6]) await front.send('worker', 0, { ...REPLICATED, delay })
    const seriesOf = (node: Node): string[] =>
      node
        .metrics()
        .find(({ name }) => name === 'phoenix_replicated_jobs')!
        .values.map(({ labels, value }) => `${labels['agent']} ${labels['state']} ${value}`)
    const expected = ['scheduled 1', 'waiting 2', 'running 0', 'succeeded 0', 'failed 0', 'cancelled 0', 'paused 0']
    const others = new Set(mesh.nodes)
    for (let round = 0; round < 2; round++) {
      const index = await kit.leader()
      others.delete(mesh.nodes[index]!)
      assert.deepEqual(
        seriesOf(mesh.nodes[index]!),
        expected.map((series) => `worker ${series}`)
      )
      assert.deepEqual([...others].flatMap(seriesOf), [])
      mesh.crash(index)
    }
  })
})
