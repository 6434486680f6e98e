import assert from 'node:assert/strict'
import { jobDurations } from '../../scripts/bench/job-durations.ts'
import type { Message } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'

describe('a worker pool on the virtual clock', () => {
  for (const call of ['send', 'request'] as const) {
    it(`finishes uneven ${call}s within 1.1 times the time of one shared queue [slow]`, async () => {
      await using mesh = await createMesh({ nodes: 7, latency: [0.1, 1] })
      const handler = [({ data }: Message<number>) => mesh.sleep(data), { concurrency: 1 }] as const
      for (const node of mesh.nodes.slice(3)) await node.agent('worker', { receive: handler, handle: { job: handler } })
      const senders = await Promise.all(mesh.nodes.slice(0, 3).map((node) => node.agent('planner')))
      const durations = jobDurations(240)
      const busyUntil = [0, 0, 0, 0]
      for (const ms of durations) busyUntil[busyUntil.indexOf(Math.min(...busyUntil))]! += ms

      const began = mesh.now
      await Promise.all(durations.map((ms, i) => senders[i % 3]![call]('worker', ms, { type: 'job', timeout: 60_000 })))
      const ratio = (mesh.now - began) / Math.max(...busyUntil)
      assert(ratio <= 1.1, `ratio ${ratio}`)
    })
  }

  it('returns a job that waits for its key when the worker drains', async () => {
    await using mesh = await createMesh({ nodes: 4 })
    const ranOn: number[] = []
    const addWorker = (i: number): Promise<unknown> => {
      const run = (): Promise<void> => {
        ranOn.push(i)
        return mesh.sleep(3_000)
      }
      return mesh.nodes[i]!.agent('worker', { receive: [run, { concurrency: 2 }] })
    }
    await addWorker(2)
    const senders = await Promise.all(mesh.nodes.slice(0, 2).map((node) => node.agent('planner')))
    const receipts = senders.map((sender) => sender.send('worker', null, { type: 'job', key: 'same' }))
    await mesh.advance(200)
    await addWorker(3)
    await Promise.all([mesh.nodes[2]!.stop(), ...receipts])
    assert.deepEqual(ranOn, [2, 3])
  })
})
