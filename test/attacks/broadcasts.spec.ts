import assert from 'node:assert/strict'
import type { Node, NodeEvent } from '../../src/index.ts'
import { emptyRpcs, forgeries, grafts } from '../kit/floods/gossip.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { type Mesh, meshOf } from '../kit/mesh.ts'
import { type Recording, record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

describe('a broadcast peer that is not a mesh member [slow]', () => {
  let mesh: Mesh<[object, object]>
  let node: Node
  let other: Node
  let events: Recording<NodeEvent>

  /** The peers that exceeded the gossipsub rate limit. */
  const tooMuch = (): unknown[] =>
    events.all.flatMap((event) =>
      event.kind === 'refused' && 'protocol' in event && event.protocol === 'gossipsub' ? [event.peer] : []
    )

  beforeEach(async () => {
    // Force broadcast, because a topic with few subscribers would use links.
    const limits = { directFanout: 0 }
    mesh = await meshOf({ limits }, { limits })
    node = mesh.nodes[0]
    other = mesh.nodes[1]
    events = record(node.events())
    for (const one of mesh.nodes)
      await (await one.agent('reader')).subscribe('tick.*', { delivery: 'at-most-once' }).ready
  })
  afterEach(() => mesh[Symbol.asyncDispose]())

  it('is banned for forging publications, and none is forwarded', async () => {
    const elsewhere = record(other.events())
    await using flood = await forgeries(String(node.multiaddrs[0]))
    await withHonestTraffic(other, node, async () => {
      await until('it to be shut out', async () => {
        await flood.stroke()
        return node.counters().connectionsRefused > 0
      })
    })
    const forged = (event: NodeEvent): boolean =>
      event.kind === 'refused' && 'reason' in event && event.reason === 'forged'
    assert(events.all.some(forged))
    assert(!elsewhere.all.some(forged))
  })

  for (const [what, flood] of [
    ['grafts and announces', grafts],
    ['sends empty one-byte RPCs,', emptyRpcs]
  ] as const) {
    it(`${what} endlessly: only its connection closes, before gossipsub reads everything`, async () => {
      await using attack = await flood(String(node.multiaddrs[0]))
      const { peer } = attack
      await withHonestTraffic(other, node, async () => {
        await until('it to be cut off', async () => {
          await attack.stroke()
          return tooMuch().length > 0
        })
        await until('its connection to end', () => node.libp2p.getPeers().every((one) => one.toString() !== peer))
      })
      assert(node.counters().streamsRefused > 0)
      assert(!tooMuch().includes(other.peerId))
    })
  }

  it('is not limited while it relays the same messages as other peers', async () => {
    const total = 3_000
    const reader = (await node.agent('counter')).subscribe('tick.*', { delivery: 'at-most-once' })
    const heard = (async () => {
      let count = 0
      for await (const _ of reader) if (++count === total) return
    })()
    const clock = await other.agent('clock')
    for (let i = 0; i < total; i++) await clock.publish('tick.tock', i)
    await heard
    assert.deepEqual(tooMuch(), [])
  })
})
