import assert from 'node:assert/strict'
import { createMesh } from '../../../src/testing/index.ts'

describe('at-least-once sends', () => {
  it('open no circuit when a handler runs out of time', async () => {
    await using mesh = await createMesh({ nodes: 2, seed: 14 })
    let failing = true
    const receive = (): unknown => (failing ? new Promise(() => {}) : undefined)
    await mesh.run(mesh.nodes[1]!.agent('worker', { receive: [receive, { concurrency: 6, maxDuration: 5_000 }] }))
    const sender = await mesh.run(mesh.nodes[0]!.agent('sender'))
    const events: string[] = []
    void (async () => {
      for await (const { kind } of mesh.nodes[0]!.events()) events.push(kind)
    })()
    const send = () => sender.send('worker', 1, { delivery: 'at-least-once', maxRetries: 0 })
    const failed = await mesh.run(Promise.allSettled([1, 2, 3, 4, 5].map(send)))
    assert.ok(failed.every(({ status }) => status === 'rejected'))
    failing = false
    assert.equal((await mesh.run(send())).status, 'delivered')
    assert.equal(events.includes('circuit-opened'), false)
  })
  it('wait for their own full link queue, in order and at no charge', async () => {
    await using mesh = await createMesh({ nodes: [{ limits: { linkQueueBytes: 4_096 } }, {}], seed: 3 })
    const opened: string[] = []
    void (async () => {
      for await (const { kind } of mesh.nodes[0]!.events()) opened.push(kind)
    })()
    const handled: number[] = []
    const receive = ({ data }: { data: Uint8Array }): void => void handled.push(data[0]!)
    await mesh.run(mesh.nodes[1]!.agent('worker', { receive }))
    const sender = await mesh.run(mesh.nodes[0]!.agent('sender'))
    const options = { delivery: 'at-least-once', maxRetries: 0 } as const
    const sends = Array.from({ length: 100 }, (_, n) => sender.send('worker', new Uint8Array(1_000).fill(n), options))
    const receipts = await mesh.run(Promise.all(sends))
    assert.ok(receipts.every(({ attempts }) => attempts === 1))
    assert.deepEqual(handled, [...sends.keys()])
    assert.equal(opened.includes('circuit-opened'), false)
  })
})
