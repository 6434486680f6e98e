import assert from 'node:assert/strict'
import type { Agent } from '../../src/index.ts'
import { numbers } from '../kit/numbers.ts'
import { settlementOf, withMesh } from './fixtures.ts'

const ignore = (): void => {}

describe('the first handler of an agent', () => {
  for (const [where, sender] of [
    ['the same node', 0],
    ['another node', 1]
  ] as const) {
    it(`starts after node.agent() has returned, for work that waits on ${where}`, () =>
      withMesh({ nodes: [{ controlPlane: { expect: 1 } }, {}], disks: true }, async (mesh) => {
        const node = mesh.nodes[0]!
        const front = await mesh.nodes[sender]!.agent('front')
        await front.send('worker', 'job', { durable: 'replicated' })
        await front.send('worker', 'durable', { durable: true })
        await mesh.advance(1_000)
        const seen = new Set<string>()
        let worker: Agent | undefined
        const run = ({ data }: { data: string }): void => void seen.add(`${data} for ${worker?.name}`)
        const registered = Promise.all([node.agent('worker', { receive: run, handle: { '*': run } })])
        mesh.nodes[0]!.agent('local').then((local) => local.request('worker', 'request').catch(ignore))
        worker = (await registered)[0]
        await mesh.advance(5_000)
        assert.deepEqual([...seen].sort(), ['durable for worker', 'job for worker', 'request for worker'])
      }))
  }

  it('takes a burst that follows node.agent() at once, in order and without overflow', () =>
    withMesh({ nodes: [{ limits: { mailbox: { messages: 4 } } }] }, async (mesh) => {
      const front = await mesh.nodes[0]!.agent('front')
      const heard: number[] = []
      const hear = ({ data }: { data: number }): void => void heard.push(data)
      await mesh.nodes[0]!.agent('worker', { receive: hear, handle: { '*': hear }, overflow: 'drop-newest' })
      for (const n of numbers(20)) void front.send('worker', n, { delivery: 'at-most-once' })
      await Promise.all(numbers(20).map((n) => front.request('worker', 20 + n)))
      assert.deepEqual(heard, numbers(40))
    }))

  it('leaves the requests of a pool to other workers while the registration is slow', () =>
    withMesh({ nodes: 4 }, async (mesh) => {
      await mesh.nodes[0]!.agent('worker', { handle: { '*': () => 'old' } })
      const front = await mesh.nodes[1]!.agent('front')
      mesh.pause(3)
      const registration = settlementOf(mesh.nodes[2]!.agent('worker', { handle: { '*': () => 'new' } }))
      await mesh.advance(50)
      const replies = await Promise.all(numbers(20).map(() => front.request('worker', 0, { timeout: 200 })))
      assert.deepEqual([registration.status, new Set(replies.map(({ data }) => data))], ['pending', new Set(['old'])])
      mesh.resume(3)
    }))
})
