import assert from 'node:assert/strict'
import type { Node } from '../../src/index.ts'
import { sourceOf } from '../../src/messaging/source.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { type Insider, insiderAmong } from '../kit/insider.ts'
import { type Mesh, meshOf } from '../kit/mesh.ts'
import { record } from '../kit/record.ts'

describe('attack: a publication or rumour in another host’s name', () => {
  let mesh: Mesh<[object, object]>
  let victim: Node
  let other: Node
  let insider: Insider

  before(async () => {
    mesh = await meshOf({}, {})
    ;[victim, other] = mesh.nodes
    insider = await insiderAmong(mesh.nodes)
  })
  after(async () => {
    await insider[Symbol.asyncDispose]()
    await mesh[Symbol.asyncDispose]()
  })

  it("is dropped and reported, while the real host's messages arrive", async () => {
    const reader = await victim.agent('reader')
    const treasurer = await other.agent('treasurer')
    const refusals = record(victim.events())
    const isRefusal = ({ kind, ...event }: { kind: string; peer?: unknown }) =>
      kind === 'refused' && event.peer === insider.peer
    const readers = [reader.subscribe('payments.>'), reader.subscribe('payments.>', { delivery: 'at-least-once' })]
    await Promise.all(readers.map(({ ready }) => ready))
    const heard = readers.map((subscription) => record(subscription))
    const forged = insider.message(sourceOf(String(other.peerId), 'treasurer'), 'payments.out', 'forged')
    await withHonestTraffic(victim, other, async () => {
      await insider.services.pubsub.publish(forged)
      await refusals.first(isRefusal)
      await treasurer.publish('payments.out', 'genuine')
      for (const recording of heard) await recording.first(({ data }) => data === 'genuine')
    })
    for (const { all } of heard) assert.equal(all.length, 1)
    await reader.close()
  })
})
