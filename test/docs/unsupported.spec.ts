import assert from 'node:assert/strict'
import { createNode, type Node } from '../../src/index.ts'
import { readRepositoryFile } from '../kit/markdown.ts'

describe('a feature documented as unsupported', () => {
  // biome-ignore lint/suspicious/noExplicitAny: none of this is in the types
  let agent: any
  let node: Node

  before(async () => {
    node = await createNode()
    agent = await node.agent('worker', { receive: () => {}, handle: { run: () => 1 } })
  })
  after(() => node.stop())

  const cases: [page: string, feature: string, code: string, () => unknown][] = [
    [
      'requests',
      "ordering: 'causal'",
      'ERR_UNSUPPORTED',
      () => agent.request('worker', 1, { type: 'run', ordering: 'causal' })
    ],
    ['requests', "'total'", 'ERR_UNSUPPORTED', () => agent.request('a', 1, { type: 't', ordering: 'total' })],
    ['topics', 'exactly-once', 'ERR_CONFIG', () => agent.subscribe('a.b', { delivery: 'exactly-once' })]
  ]
  for (const [page, feature, code, ask] of cases) {
    it(`is refused with ${code}: ${feature}`, async () => {
      const paragraphs = readRepositoryFile(`docs/${page}.md`).split('\n\n')
      assert(paragraphs.some((text) => text.includes(feature) && text.includes(code)))
      await assert.rejects(async () => ask(), { code })
    })
  }

  it('is dropped with an explanation if only the message type implies it', async () => {
    const type = 'phoenix.cluster.node.join'
    const { status } = await agent.send('worker', 1, { type })
    assert.equal(status, 'delivered')
    const { guarantee, ordering } = node.explain({ type, data: 1 }, 'worker')
    assert.deepEqual([guarantee.chosen, ordering.chosen], ['exactly-once', 'none'])
    assert.match(ordering.reason, /total order/)
  })
})
