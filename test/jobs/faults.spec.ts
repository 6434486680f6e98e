import assert from 'node:assert/strict'
import { once } from 'node:events'
import { JOBS_GROUP } from '../../protocols/replicated-jobs/constants.ts'
import type { Receiver } from '../../src/index.ts'
import { jobsMesh, REPLICATED } from './kit.ts'

describe('replicated jobs under combined faults', () => {
  it('runs a job again if the leader aborted it for a cancellation that was never committed [slow]', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs, until } = kit
    const signals: AbortSignal[] = []
    const receive: Receiver = (_, { signal }) => (signals.push(signal) === 1 ? once(signal, 'abort') : 'second run')
    await mesh.nodes[4]!.agent('worker', { receive })
    await front.send('worker', 1, { ...REPLICATED, id: 'job' })
    await until(() => signals.length === 1)
    await mesh.advance(500)
    const leader = await kit.leader()
    // The followers still confirm the leader, but never sync the cancellation.
    const followers = [0, 1, 2].filter((i) => i !== leader)
    for (const i of followers) mesh.disk(i).syncLatency = [60_000, 60_000]
    const synced = [0, 1, 2].map((i) => mesh.snapshot(i))
    await assert.rejects(jobs.cancel('worker', 'job', { timeout: 300 }))
    assert.equal(signals[0]!.aborted, true)
    for (const i of [0, 1, 2]) mesh.restore(i, synced[i]!)
    for (const i of followers) {
      mesh.disk(i).syncLatency = [1, 1]
      await mesh.restart(i)
    }
    assert.equal(await jobs.result('worker', 'job'), 'second run')
  })

  it('shows a voter whose replica cannot be opened as out of service, until it is repaired', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, until } = kit
    const status = () => mesh.nodes[0]!.controlPlane().groups.find(({ group }) => group === JOBS_GROUP)
    await front.send('worker', 1, REPLICATED)
    await mesh.advance(1_000)
    const files = mesh.snapshot(0)
    const isMark = (path: string, bytes: Uint8Array) => /^groups/.test(path) && Buffer.from(bytes).includes(JOBS_GROUP)
    const [, mark] = [...files].find((file) => isMark(...file))!
    mark[0]! ^= 1
    mesh.restore(0, files)
    await mesh.restart(0)
    await until(status)
    assert.equal(status()!.ended?.code, 'ERR_CORRUPT')
    await mesh.repair(0)
    await mesh.restart(0)
    await until(() => status()?.role === 'follower' && status()!.recovery === undefined)
  })
})
