import assert from 'node:assert/strict'
import type { Node } from '../../../src/index.ts'
import { createMesh } from '../../../src/testing/index.ts'
import { numbers } from '../../kit/numbers.ts'

const LIMIT = 8
const nodes = [{ limits: { deadLetters: LIMIT } }]
const FULL = { code: 'ERR_QUEUE_FULL', message: /"broken".*`phoenix dead-letters`/ }

const lettersOf = (node: Node) => Array.fromAsync(node.deadLetters.list())
const dataOf = async (node: Node): Promise<Set<unknown>> => new Set((await lettersOf(node)).map(({ data }) => data))

async function startAgents(node: Node) {
  await node.agent('broken', { receive: (_, ctx) => ctx.term('bug') })
  await node.agent('healthy', { receive: () => {} })
  return node.agent('app')
}

describe('the limit on dead letters', () => {
  for (const [kind, options, disks] of [
    ['durable', { durable: true }, true],
    ['durable and delayed', { delay: 100 }, true],
    ['delayed in memory', { delay: 100, durable: false }, true],
    ['delayed without a disk', { delay: 100 }, false]
  ] as const) {
    it(`keeps every accepted message that is ${kind}, and refuses new ones until there is room`, async () => {
      await using mesh = await createMesh({ nodes, disks })
      let app = await startAgents(mesh.nodes[0]!)
      const accepted = numbers(2 * LIMIT)
      await Promise.all(accepted.map((n) => app.send('broken', n, options)))
      await mesh.advance(1_000)
      if (disks) {
        await mesh.restart(0)
        app = await startAgents(mesh.nodes[0]!)
      }
      const node = mesh.nodes[0]!
      await assert.rejects(app.send('broken', 'refused', options), FULL)
      await (await app.send('healthy', 0, options)).settled
      await (await node.agent('other')).send('broken', 'other', options)
      await mesh.advance(1_000)

      // These failures reach their caller, so their letters evict each other.
      for (const n of numbers(LIMIT)) await assert.rejects(app.send('broken', `seen ${n}`), { code: 'ERR_TERMINATED' })
      assert.deepEqual(await dataOf(node), new Set([...accepted, 'other', 'seen 6', 'seen 7']))

      for (const { id } of await lettersOf(node)) await node.deadLetters.drop(id)
      await app.send('broken', 'accepted', options)
      await node.stop({ drain: false })
    })
  }

  it('still evicts the letters of rejected sends after a restart, unless a replay has stored them again', async () => {
    await using mesh = await createMesh({ nodes, disks: true })
    const fail = async (from: number): Promise<void> => {
      const app = await startAgents(mesh.nodes[0]!)
      for (const n of numbers(LIMIT, from)) await assert.rejects(app.send('broken', n, { id: `${n}` }))
    }
    await fail(0)
    await assert.rejects((await mesh.nodes[0]!.deadLetters.replay('0'))!.settled)
    await mesh.restart(0)
    await fail(LIMIT)
    assert.deepEqual(await dataOf(mesh.nodes[0]!), new Set([0, ...numbers(LIMIT - 1, LIMIT + 1)]))
  })

  it('keeps a letter whose replay fails at the limit', async () => {
    await using mesh = await createMesh({ nodes })
    const node = mesh.nodes[0]!
    const app = await startAgents(node)
    for (const n of numbers(LIMIT)) await app.send('broken', n, { delay: 100 })
    await mesh.advance(1_000)
    for (const { id } of await lettersOf(node))
      await assert.rejects(node.deadLetters.replay(id), { code: 'ERR_TERMINATED' })
    await assert.rejects(app.send('broken', 'refused', { delay: 100 }), FULL)
    assert.deepEqual(await dataOf(node), new Set(numbers(LIMIT)))
  })

  it('fails a pipeline loop instead of evicting its items', async () => {
    await using mesh = await createMesh({ nodes, disks: true })
    const node = mesh.nodes[0]!
    await node.agent('broken', { handle: { parse: () => Promise.reject(new Error('bug')) } })
    const pipeline = await node.pipeline('p', { stages: [{ name: 'parse', agent: 'broken', onError: 'dead-letter' }] })
    await assert.rejects(Array.fromAsync(pipeline.process(numbers(2 * LIMIT))), { ...FULL, code: 'ERR_PIPELINE' })
    assert.deepEqual(await dataOf(node), new Set(numbers(LIMIT)))
  })
})
