import assert from 'node:assert/strict'
import type { Mesh } from '../../src/testing/mesh.ts'
import { record } from '../kit/record.ts'
import { advanceUntil, payload, SLOW, slowMesh } from './slow-link.ts'

const ALARMS = new Set(['peer-left', 'causal-gap', 'undelivered', 'lost'])

/** Every node but the slow one subscribes. */
async function audienceOf(mesh: Mesh) {
  const agents = await mesh.run(Promise.all(mesh.nodes.map((node) => node.agent(node.name))))
  const [publisher] = agents.splice(1, 1)
  const received = agents.map((agent) => record(agent.subscribe('frames', { delivery: 'at-most-once' })).all)
  await mesh.advance(5_000)
  const events = mesh.nodes.map((node) => record(node.events()).all)
  return { publisher: publisher!, received, alarms: () => events.flat().filter(({ kind }) => ALARMS.has(kind)) }
}

describe('a publisher whose connections share a slow link', () => {
  it('reaches many subscribers, and stays their peer', async () => {
    await using mesh = await slowMesh({ nodes: 30 }, SLOW)
    const { publisher, received, alarms } = await audienceOf(mesh)
    await mesh.run(publisher.publish('frames', payload(50_000)))
    await advanceUntil(mesh, () => received.every(({ length }) => length > 0))
    assert.deepEqual([received.flat().length, alarms()], [29, []])
  })

  for (const delay of [2_000, 20_000]) {
    it(`delivers a publication once if its router restarts after ${delay} ms`, async () => {
      await using mesh = await slowMesh()
      const { publisher, received, alarms } = await audienceOf(mesh)
      await mesh.run(publisher.publish('frames', payload(300_000), { ordering: 'none' }))
      await mesh.advance(delay)
      mesh.setLink(1, { bandwidth: SLOW.bandwidth })
      mesh.forgetConnections(1)
      await mesh.advance(20_000)
      assert.deepEqual([received.flat().length, alarms().map(({ kind }) => kind)], [1, []])
    })
  }
})
