import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { DeferredWrites } from '../../../src/delivery/sender/outbox/deferred-writes.ts'
import { createMesh, type Mesh } from '../../../src/testing/index.ts'
import { seededRng } from '../../../src/testing/random.ts'
import { seedTiers } from '../../kit/seed-tiers.ts'

const FAULTS: ((mesh: Mesh) => void)[] = [
  () => {},
  (mesh) => mesh.partition([0], [1]),
  (mesh) => mesh.block(1, 0),
  (mesh) => mesh.pause(1),
  (mesh) => mesh.crash(1, { silent: true })
]

/** Sends until records are deferred, injects a fault, and then cuts the power of both nodes at a random time. */
async function run(seed: number, isDeferring: () => boolean): Promise<void> {
  const { random } = seededRng(`${seed}/deferred`)
  await using mesh = await createMesh({ nodes: 2, seed, latency: [0.5, 2], disks: { syncLatency: [0.5, 2] } })
  const handled = new Set<number>()
  const accepted: number[] = []
  const work = () => mesh.nodes[1]!.agent('worker', { receive: ({ data }) => void handled.add(data) })
  await work()
  const sender = await mesh.nodes[0]!.agent('sender')
  mesh.disk(0).syncLatency = [8, 14]
  let next = 0
  const send = async () => {
    for (;;) {
      const n = next++
      await sender.send('worker', n, { durable: true })
      accepted.push(n)
    }
  }
  for (let i = 0; i < 32; i++) void send()
  for (; !isDeferring(); await mesh.advance(5)) assert.ok(next < 5_000, `seed ${seed} deferred no record`)
  await mesh.advance(random() * 40)
  FAULTS[seed % FAULTS.length]!(mesh)
  await mesh.advance(random() * 70)
  for (const i of [0, 1]) mesh.crash(i)
  mesh.heal()
  for (const i of [0, 1]) await mesh.restart(i)
  await work()
  await mesh.advance(30_000)
  assert.deepEqual(
    accepted.filter((n) => !handled.has(n)),
    [],
    `seed ${seed}`
  )
}

describe('a durable sender that defers its records', () => {
  afterEach(() => mock.reset())

  for (const { seeds, label } of seedTiers(
    Array.from({ length: 50 }, (_, i) => i + 1),
    2
  )) {
    it(`loses no accepted message under random faults ${label}`, async () => {
      const deferred = mock.method(DeferredWrites.prototype, 'add').mock
      for (const seed of seeds) {
        deferred.resetCalls()
        await run(seed, () => deferred.callCount() > 0)
      }
    })
  }
})
