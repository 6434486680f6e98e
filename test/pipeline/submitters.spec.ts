import assert from 'node:assert/strict'
import { createNode, type MeshError, type Node, type StageOptions } from '../../src/index.ts'
import { gate } from '../agent/fixtures.ts'
import { until } from '../kit/until.ts'

describe('a failed pipeline item over real sockets', () => {
  const scope = new AsyncDisposableStack()
  const nodes: Node[] = []
  let runs = 0

  before(async () => {
    for (let i = 0; i < 3; i++) {
      const bootstrap = nodes[0]?.multiaddrs ?? []
      nodes.push(scope.use(await createNode({ listen: ['/ip4/127.0.0.1/tcp/0'], logger: false, bootstrap })))
    }
    await Promise.all(nodes.map((node) => node.ready({ peers: 2 })))
  })
  after(() => scope.disposeAsync())

  /** Each node has one item in flight, and the first node is the coordinator. Returns the outcomes of those items. */
  async function outcomesAfterFailure(culprit: number, options: Partial<StageOptions>): Promise<unknown[]> {
    const id = `run-${++runs}`
    const { open, passed } = gate()
    await using _ = await nodes[0]!.agent(id, {
      handle: { work: ({ data }) => (data === 'bad' ? Promise.reject(new Error('bad')) : passed.then(() => data)) }
    })
    const stages = [{ name: 'work', agent: id, concurrency: 4, retryDelay: 1, ...options }]
    await using pipeline = await nodes[0]!.pipeline(id, { stages })
    const reasonOf = ({ details }: MeshError): unknown => details?.['reason']
    const outcomes = nodes.map((node, i) => node.pipelines.get(id).send(i).catch(reasonOf))
    await until('the items', () => pipeline.stats().inFlight === nodes.length)
    await assert.rejects(nodes[culprit]!.pipelines.get(id).send('bad'), { code: 'ERR_PIPELINE' })
    open()
    assert.equal(await nodes[culprit]!.pipelines.get(id).send('next'), 'next')
    return await Promise.all(outcomes)
  }

  for (const onError of ['retry', 'stop'] as const)
    for (const [culprit, origin] of ['the coordinator', 'another node'].entries())
      it(`from ${origin} fails alone with onError '${onError}'`, async () => {
        assert.deepEqual(await outcomesAfterFailure(culprit, { onError }), [0, 1, 2])
      })
})
