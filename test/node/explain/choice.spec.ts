import assert from 'node:assert/strict'
import type { Message, Node } from '../../../src/index.ts'
import type { Explanation } from '../../../src/node/explain/types.ts'
import { createMesh, type Mesh, type MeshOptions } from '../../../src/testing/index.ts'
import { withMesh } from '../../agent/fixtures.ts'

const BOTH: MeshOptions = { nodes: 2, latency: [0.2, 0.4], transports: ['tcp', 'quic'] }
const NEAR: MeshOptions = { ...BOTH, datagrams: true }
const RECORDS = Array.from({ length: 20_000 }, (_, i) => `record ${i}`)

/** Exchanges messages between the first two nodes for 30 s, so that their paths are measured. */
async function acquainted(mesh: Mesh): Promise<Node> {
  const [near, far] = mesh.nodes
  await far!.agent('worker', { receive: () => {} })
  const sender = await near!.agent('sender')
  for (let i = 0; i < 60; i++) {
    await sender.send('worker', i, { latency: 'realtime' })
    await mesh.advance(500)
  }
  return near!
}

type Question = Partial<Message> & { data: unknown }
const transport = ({ transport }: Explanation): string => transport.chosen
const compression = ({ compression }: Explanation): string => compression.chosen
const format = ({ format }: Explanation): string => format.chosen

describe('changing a single input changes the choice', () => {
  describe('message properties', () => {
    const tick: Question = { data: 'tick', type: 'game.tick', qos: { latency: 'realtime' } }
    const many: Question = { data: RECORDS }
    const cases: [what: string, of: (told: Explanation) => string, Question, string, Partial<Message>, string][] = [
      ['its size: transport', transport, tick, 'datagram', { data: 'x'.repeat(2_000) }, 'tcp'],
      ['its size: lane', ({ lane }) => lane.chosen, tick, 'normal', { data: RECORDS }, 'bulk'],
      ['its size: compression', compression, many, 'zstd', { data: RECORDS.slice(0, 100) }, 'none'],
      ['that it has data', format, tick, 'messagepack', { data: undefined }, 'none'],
      ['its content: compression', compression, many, 'zstd', { datacontenttype: 'image/png' }, 'none'],
      ['its latency class', transport, tick, 'datagram', { qos: { latency: 'interactive' } }, 'tcp'],
      ['its consistency', transport, tick, 'datagram', { qos: { latency: 'realtime', consistency: 'strong' } }, 'tcp'],
      ['its delivery', transport, tick, 'datagram', { guarantee: { mode: 'exactly-once' } }, 'tcp'],
      [
        'that copies of it are recognised',
        transport,
        tick,
        'datagram',
        { guarantee: { mode: 'at-least-once', duplicateDetection: true } },
        'tcp'
      ],
      ['its protection', transport, tick, 'datagram', { security: { signed: true } }, 'tcp'],
      ['its priority', ({ lane }) => lane.chosen, tick, 'normal', { routing: { priority: 'critical' } }, 'control'],
      [
        'that its schema may change',
        format,
        tick,
        'messagepack',
        { dataschema: 'https://example.com/tick' },
        'protobuf'
      ]
    ]
    let mesh: Mesh
    let node: Node
    before(async () => {
      mesh = await createMesh({ ...NEAR, nodes: [{ formatFor: { schemaEvolution: 'protobuf' } }, {}] })
      node = await acquainted(mesh)
    })
    after(() => mesh.stop())

    for (const [what, of, message, first, change, second] of cases) {
      it(what, () => {
        assert.equal(of(node.explain(message, 'worker')), first)
        assert.equal(of(node.explain({ ...message, ...change }, 'worker')), second)
      })
    }
  })

  it('receiver location: local messages do not use the bulk lane for size', async () => {
    await withMesh(NEAR, async (mesh) => {
      const node = await acquainted(mesh)
      const lanes = ['worker', 'sender'].map((name) => node.explain({ data: RECORDS }, name).lane.chosen)
      assert.deepEqual(lanes, ['bulk', 'normal'])
    })
  })

  describe('network properties', () => {
    const message: Question = { data: RECORDS.slice(0, 2_000) }
    const inZones = (...zones: string[]) => ({ nodes: zones.map((zone) => ({ region: 'eu', zone })) })
    const cases: [
      what: string,
      of: (told: Explanation) => string,
      MeshOptions,
      string,
      Partial<MeshOptions>,
      string
    ][] = [
      ['the round trip: transport', transport, BOTH, 'tcp', { latency: [40, 41] }, 'quic'],
      ['the round trip: compression', compression, BOTH, 'none', { latency: [40, 41] }, 'zstd'],
      [
        'the region',
        transport,
        { ...BOTH, nodes: [{ region: 'eu' }, { region: 'eu' }] },
        'tcp',
        { nodes: [{ region: 'eu' }, { region: 'us' }] },
        'quic'
      ],
      ['the zone', compression, { ...BOTH, ...inZones('a', 'a') }, 'none', inZones('a', 'b'), 'zstd'],
      ['lost packets', transport, { ...BOTH, latency: [3, 4] }, 'tcp', { loss: 0.08 }, 'quic'],
      [
        'the transports that there are',
        transport,
        { ...BOTH, latency: [40, 41] },
        'quic',
        { transports: ['tcp'] },
        'tcp'
      ],
      ['the peer’s formats', format, BOTH, 'messagepack', { nodes: [{}, { formats: ['json'] }] }, 'json'],
      [
        'the peer’s compression',
        compression,
        { ...BOTH, latency: [40, 41] },
        'zstd',
        { nodes: [{}, { compression: false }] },
        'none'
      ],
      ['debug mode', format, BOTH, 'messagepack', { nodes: [{ debug: true }, {}] }, 'json']
    ]
    for (const [what, of, fixture, first, change, second] of cases) {
      it(what, async () => {
        for (const [options, expected] of [
          [fixture, first],
          [{ ...fixture, ...change }, second]
        ] as const) {
          await withMesh(options, async (mesh) => {
            const told = (await acquainted(mesh)).explain(message, 'worker')
            assert.equal(of(told), expected, JSON.stringify(told.transport))
          })
        }
      })
    }
  })

  it('measured transport cost', async () => {
    for (const [times, expected] of [
      [1, 'quic'],
      [3, 'tcp']
    ] as const) {
      await withMesh({ ...BOTH, latency: [40, 41] }, async (mesh) => {
        mesh.detour('quic', times)
        assert.equal(transport((await acquainted(mesh)).explain({ data: 1 }, 'worker')), expected)
      })
    }
  })

  it('mesh size, which selects the overlay [slow]', async () => {
    const limits = { fullMesh: 3 }
    for (const [size, type] of [
      [3, 'full-mesh'],
      [6, 'hyparview']
    ] as const) {
      await withMesh({ nodes: Array.from({ length: size }, () => ({ limits })) }, async (mesh) => {
        const told = () => mesh.nodes[0]!.explain({ data: 1 }, 'worker').overlay
        assert.equal(told().reason.split(':')[0], `${size} nodes`, 'as soon as they are known')
        await mesh.advance(30_000)
        assert.deepEqual(new Set(mesh.nodes.map(({ overlay }) => overlay.type)), new Set([type]))
        const { chosen, reason } = told()
        assert.deepEqual([chosen, reason.split(':')[0]], [type, `${size} nodes`])
      })
    }
  })
})
