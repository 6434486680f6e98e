import assert from 'node:assert/strict'
import { previewOf } from '../../src/cli/operations/preview.ts'
import { exampleOf, signatureOf } from '../../src/dashboard/web/model/example.ts'
import { timelineRows } from '../../src/dashboard/web/model/job-timeline.ts'
import { shareOf } from '../../src/dashboard/web/model/jobs.ts'
import { labelPoints, layOut } from '../../src/dashboard/web/model/layout.ts'
import { amountsText, periodText, usageRows } from '../../src/dashboard/web/model/limits.ts'
import { Mesh } from '../../src/dashboard/web/model/mesh.ts'
import { problemsOf } from '../../src/dashboard/web/model/problems.ts'
import { foldSpans, type Span, timelineOf } from '../../src/dashboard/web/model/timeline.ts'
import type { NodeView } from '../../src/monitoring/types.ts'

function span(spanId: string, more: Partial<Span> = {}): Span {
  const usual = { traceId: 't', parentId: 'root', peer: 'p', node: 'n', operation: 'process', destination: 'news' }
  return { ...usual, spanId, start: 100, duration: 1, depth: 1, ...more }
}

describe("the dashboard's page [fast]", () => {
  it('shows a notification without data by its name alone', () => {
    assert.equal(previewOf({ name: 'approve', data: undefined }, 0, 100).text, '{"name":"approve"}')
  })

  it('starts an attempt that has resumed after a wait at its first step', () => {
    const job = { state: 'succeeded', history: [{ attempt: 2, outcome: 'succeeded', startedAt: 900, endedAt: 950 }] }
    const steps = [1, 2].map((attempt) => ({ name: 'ask', attempt, startedAt: 100 * attempt, endedAt: 250, bytes: 1 }))
    const [{ kind, start, end }] = timelineRows(job, { steps, children: { jobs: [] } }, 1_000)
    assert.deepEqual([kind, start, end], ['Attempt', 200, 950])
  })

  it('shows small amounts, unused budgets, and resources named like inherited members', () => {
    assert.equal(
      amountsText({ dollars: 0.1 + 0.2, cents: 2e-5, tokens: 1_234_567 }),
      '0.3 dollars, 0.00002 cents, 1,234,567 tokens'
    )
    assert.deepEqual(usageRows({ totalUsage: { constructor: 2 }, budget: { tokens: 5 } }), [
      { resource: 'constructor', own: 0, total: 2, budget: undefined },
      { resource: 'tokens', own: 0, total: 0, budget: 5 }
    ])
    assert.deepEqual([undefined, 60_000, 90_000].map(periodText), ['1 s', '1 min', '1 min 30 s'])
  })

  it('draws progress as a bar only if its scale is known', () => {
    const share = (text: string, cut = 0) => shareOf({ text, cut })
    assert.deepEqual([share('{"percent":40}'), share('{"done":1,"total":4}')], [0.4, 0.25])
    const others = [
      '40',
      '"{"',
      '{}',
      '{"percent":140}',
      '{"done":0,"total":0}',
      '{"done":1,"total":{"valueOf":1,"toString":1}}'
    ]
    for (const text of others) assert.equal(share(text), undefined, text)
    assert.equal(share('{"percent":4', 2), undefined)
  })

  it('places 200 nodes within their zones, without overlap', () => {
    const nodes = Array.from({ length: 200 }, (_, index): NodeView => {
      const place = index === 0 ? {} : { region: `r${index % 4}`, zone: `r${index % 4}-${index % 3}` }
      return { peer: `${index}`, name: `${index}`, state: 'up', since: 0, ...place }
    })
    const { boxes, placed } = layOut(nodes, 800, 600)
    assert.equal(placed.length, 200)
    for (const { node, x, y } of placed) {
      const zone = boxes.find(({ label }) => label === (node.zone ?? 'no zone'))!
      assert.ok(x > zone.x && x < zone.x + zone.width && y > zone.y && y < zone.y + zone.height, node.name)
      assert.equal(placed.filter((other) => Math.hypot(other.x - x, other.y - y) < 12).length, 1)
    }
  })

  it("moves a link's label off the name of a zone", () => {
    const link = { path: '', at: (t: number) => ({ x: 50, y: 1_000 * t }) }
    const zone = { kind: 'zone', label: 'eu-a', x: 0, y: 490, width: 300, height: 200 } as const
    assert.deepEqual(labelPoints([link], [], []), [{ x: 50, y: 500 }])
    assert.deepEqual(labelPoints([link], [], [zone]), [{ x: 50, y: 420 }])
  })

  it('does not take a mesh without reports for a healthy one', () => {
    const problems = (...states: NodeView['state'][]) => {
      const nodes = states.map((state, index) => ({ peer: `${index}`, name: `n${index}`, state, since: 0 }))
      const lists = { links: [], agents: [], topics: [], queues: [], pipelines: [], groups: [], events: [], logs: [] }
      const omitted = { agents: 0, links: 0, topics: 0 }
      const mesh = new Mesh({ at: 0, observer: '', partial: false, nodes, omitted, ...lists })
      return problemsOf(mesh).map(({ subject, text }) => `${subject} ${text}`)
    }
    assert.deepEqual(problems('up', 'left'), [])
    assert.deepEqual(problems('left'), ['No node is reporting'])
    assert.deepEqual(problems('up', 'silent'), ['n1 has stopped reporting'])
  })

  it('folds a fan-out, but keeps its slowest, failed and selected spans', () => {
    const special: Record<number, Partial<Span>> = { 7: { duration: 50 }, 9: { error: 'ERR_HANDLER' } }
    const spans = Array.from({ length: 20 }, (_, index) => span(`${index}`, special[index]))
    const shown = foldSpans(spans, '15').map(({ spanId }) => Number(spanId))
    assert.deepEqual(shown, [0, 1, 2, 3, 4, 7, 9, 15])
  })

  it('starts a timeline with the queue time, and ends it on a round figure', () => {
    assert.deepEqual(timelineOf([span('a', { queued: 30, duration: 249 })]), { start: 70, length: 320 })
  })

  it('reads any schema that a node may send', () => {
    const properties = { n: { type: 'integer', minimum: 2 }, to: { enum: ['a', 'b'] }, note: { type: 'string' } }
    const schema = { type: 'object', properties, required: ['n', 'to'] }
    assert.deepEqual(exampleOf(schema), { n: 2, to: 'a' })
    assert.equal(signatureOf(schema), '{ n: integer, to: "a" | "b", note?: string }')
    const malformed = { type: [7], properties: null, anyOf: 'x', enum: {}, required: 1 }
    assert.deepEqual([exampleOf(malformed), signatureOf(malformed)], [null, 'unknown'])
  })
})
