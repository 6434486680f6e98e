import assert from 'node:assert/strict'
import { DEFAULT_LIMITS } from '../../../src/pubsub/common/limits.ts'
import { OrphanPolicy } from '../../../src/pubsub/queue/orphan-policy.ts'
import type { WayContext } from '../../../src/pubsub/way.ts'
import { createMesh } from '../../../src/testing/index.ts'
import { record } from '../../kit/record.ts'

const ALL = Array.from({ length: 200 }, (_, i) => i)

describe('the work that a stopped publisher gave to a queue member', () => {
  for (const how of ['stops', 'closes', 'stops after the publisher has restarted', 'is replaced by a new node']) {
    it(`runs once if the member ${how}`, async () => {
      await using mesh = await createMesh({ nodes: 3, latency: [5, 10] })
      const seen: number[] = []
      const sources = new Set<string>()
      const join = async (node: number) => {
        const member = (await mesh.nodes[node]!.agent('worker')).subscribe(
          'jobs',
          async ({ data, source }) => {
            await mesh.sleep(100)
            seen.push(data)
            sources.add(source)
          },
          { queue: 'pool' }
        )
        await member.ready
        return member
      }
      const first = await join(0)
      if (!how.includes('replaced')) await join(1)
      const shop = await mesh.nodes[2]!.agent('shop')
      for (const n of ALL) await shop.publish('jobs', n)
      await mesh.nodes[2]!.stop()
      if (how.includes('restarted')) await (await mesh.restart(2)).ready()
      if (how.includes('replaced')) {
        await (await mesh.restart(1)).ready()
        await join(1)
      }
      await (how === 'closes' ? first.close() : mesh.nodes[0]!.stop({ timeout: 3_000 }))
      await mesh.advance(21_000)
      assert.deepEqual(
        seen.sort((a, b) => a - b),
        ALL
      )
      assert.equal(sources.size, 1)
    })
  }

  for (const [when, ms, gaps] of [
    ['before', 100, ['publisher-gone']],
    ['after', 20_000, []]
  ] as const) {
    it(`is ${gaps.length > 0 ? 'a' : 'no'} gap of the group if the member crashes ${when} it has finished`, async () => {
      await using mesh = await createMesh({ nodes: 3, latency: [5, 10] })
      const events = record(mesh.nodes[1]!.events())
      for (const node of mesh.nodes.slice(0, 2))
        await (await node.agent('worker')).subscribe('jobs', () => mesh.sleep(100), { queue: 'pool' }).ready
      const shop = await mesh.nodes[2]!.agent('shop')
      for (const n of ALL) await shop.publish('jobs', n)
      await mesh.nodes[2]!.stop()
      await mesh.advance(ms)
      mesh.crash(0)
      await mesh.advance(90_000)
      assert.deepEqual(
        events.all.flatMap((one) => (one.kind === 'subscription-gap' ? one.details.reason : [])),
        gaps
      )
    })
  }

  for (const protection of ['sign', 'encrypt']) {
    it(`runs or is reported as dropped if it was published with ${protection}`, async () => {
      await using mesh = await createMesh({ nodes: 3, latency: [5, 10] })
      const events = record(mesh.nodes[0]!.events())
      const seen = new Set<number>()
      const join = async (node: number) => {
        const worker = await mesh.nodes[node]!.agent('worker')
        const member = worker.subscribe('jobs', ({ data }) => mesh.sleep(200).then(() => void seen.add(data)), {
          queue: 'pool'
        })
        await member.ready
        return member
      }
      const [first] = await Promise.all([join(0), join(1)])
      const shop = await mesh.nodes[2]!.agent('shop')
      for (const n of ALL.slice(0, 40)) await shop.publish('jobs', n, { [protection]: true })
      await mesh.nodes[2]!.stop()
      await first.close()
      await mesh.advance(10_000)
      const dropped = events.all.reduce((sum, event) => sum + (event.kind === 'queue-dropped' ? event.messages : 0), 0)
      assert.ok(dropped > 0)
      assert.equal(seen.size + dropped, 40)
    })
  }

  it('is taken only from a reader of the topic, and not for a running publisher', () => {
    let now = 1e9
    const policy = new OrphanPolicy(
      {
        self: 'self',
        limits: DEFAULT_LIMITS,
        clock: { now: () => now },
        view: { knows: (peer: string) => peer === 'running', isAbsent: () => false },
        admission: {
          reads: (peer: string) => peer !== 'outsider',
          allows: (_: string, peer: string) => peer === 'writer',
          awaitsRole: () => false
        }
      } as unknown as WayContext,
      () => true
    )
    const trusted = (publisher: string): string[] =>
      ['outsider', 'reader', 'writer'].filter((sender) => {
        const messages = [{ tag: 1, redeliveries: 0, topic: 'jobs', bytes: new Uint8Array(1), publisher }]
        return (
          policy.admit(sender, { session: 1, member: 1, round: 1, mode: 'work', messages }).messages[0]!.publisher ===
          publisher
        )
      })
    policy.ended('ended')
    assert.deepEqual(['self', 'running', 'unknown', 'ended'].map(trusted), [[], [], ['writer'], ['reader', 'writer']])
    now += DEFAULT_LIMITS.queue.retention
    assert.deepEqual(trusted('ended'), ['writer'])
  })
})
