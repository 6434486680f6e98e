import assert from 'node:assert/strict'
import { BLOCK } from '../../../src/delivery/core/sequence-allocator.ts'
import { PERIOD_TICKS, SAMPLE_WRITES, TICK_MS } from '../../../src/delivery/sender/outbox/deferred-writes.ts'
import type { SendOptions } from '../../../src/index.ts'
import { createMesh } from '../../../src/testing/index.ts'

const SYNC_MS = 8
const BURST = 64
const LARGE = 'c'.repeat(100_000)

/** A sender that has seen a full sample of writes. By default its disk is slower than the worker's answers. */
async function sampled(syncMs = SYNC_MS) {
  const mesh = await createMesh({ nodes: 2, latency: [1, 1], disks: { syncLatency: [1, 1] } })
  const handled: string[] = []
  await mesh.nodes[1]!.agent('worker', {
    receive: ({ data }: { data: string }) => {
      if (data === 'bad') throw new Error('bad')
      if (data !== 'filler') handled.push(data)
    }
  })
  const sender = await mesh.nodes[0]!.agent('sender')
  const send = (data: string, more: SendOptions = {}) => sender.send('worker', data, { durable: true, ...more })
  const fill = async (count: number): Promise<void> => {
    for (let i = 0; i < count; i += BURST)
      await mesh.run(Promise.all(Array.from({ length: BURST }, async () => (await send('filler')).settled)))
  }
  mesh.disk(0).syncLatency = [syncMs, syncMs]
  await fill(SAMPLE_WRITES)
  await mesh.advance(2 * SYNC_MS)
  /** Whether a message is written at once. A fast disk then beats the worker. */
  const writesAtOnce = async (more?: SendOptions): Promise<boolean> => {
    mesh.disk(0).syncLatency = [0.1, 0.1]
    await mesh.advance(2 * SYNC_MS)
    return (await mesh.run(send('filler', more))).status === 'stored'
  }
  const crashAndDrain = async (): Promise<void> => {
    await mesh.restart(0)
    mesh.heal()
    await mesh.advance(30_000)
  }
  const dispose = () => mesh[Symbol.asyncDispose]()
  return { mesh, handled, send, fill, writesAtOnce, crashAndDrain, [Symbol.asyncDispose]: dispose }
}

describe('deferred records of durable messages', () => {
  it('are skipped for one period after the receiver was faster than the disk', async () => {
    await using rig = await sampled()
    assert.equal(await rig.writesAtOnce(), false)
    await rig.mesh.advance(PERIOD_TICKS * TICK_MS)
    assert.equal(await rig.writesAtOnce(), true)
  })

  it('are not used if the disk is faster', async () => {
    await using rig = await sampled(0.1)
    assert.equal(await rig.writesAtOnce(), true)
  })

  it('are not used for other types, ids or exactly-once messages', async () => {
    await using rig = await sampled()
    for (const options of [{ type: 'other' }, { id: 'mine' }, { delivery: 'exactly-once' }] as const)
      assert.equal(await rig.writesAtOnce(options), true)
  })

  it('are written within two ticks without an answer, and survive a crash in order', async () => {
    await using rig = await sampled()
    rig.mesh.partition([0], [1])
    const statuses: string[] = []
    for (const data of ['a', 'b', LARGE]) void rig.send(data).then(({ status }) => statuses.push(status))
    await rig.mesh.advance(TICK_MS)
    assert.deepEqual(statuses, [])
    await rig.mesh.advance(TICK_MS + SYNC_MS)
    assert.deepEqual(statuses, ['stored', 'stored', 'stored'])
    await rig.crashAndDrain()
    assert.deepEqual(rig.handled, ['a', 'b', LARGE])
  })

  it('reach the disk with any later write of the node', async () => {
    await using rig = await sampled()
    rig.mesh.partition([0], [1])
    let status = ''
    void rig.send('a').then((receipt) => (status = receipt.status))
    await rig.mesh.run(rig.send('later', { delay: 3_600_000 }))
    assert.equal(status, 'stored')
    await rig.crashAndDrain()
    assert.deepEqual(rig.handled, ['a'])
  })

  it('reject their sends if the write fails', async () => {
    await using rig = await sampled()
    rig.mesh.partition([0], [1])
    rig.mesh.disk(0).syncFailure = 1
    await rig.mesh.run(assert.rejects(rig.send('a'), { code: 'ERR_STORAGE' }))
    rig.mesh.disk(0).syncFailure = 0
  })

  for (const maxRetries of [0, 1]) {
    it(`leave one dead letter after ${maxRetries} retries`, async () => {
      await using rig = await sampled()
      const settled = rig.send('bad', { maxRetries }).then((receipt) => receipt.settled)
      await rig.mesh.run(assert.rejects(settled, { code: 'ERR_MAX_RETRIES' }))
      await rig.crashAndDrain()
      const letters = await rig.mesh.run(Array.fromAsync(rig.mesh.nodes[0]!.deadLetters.list()))
      assert.equal(letters.length, 1)
    })
  }

  it('still reserve their sequence numbers, so that a restarted sender reuses none', async () => {
    await using rig = await sampled()
    await rig.fill(2 * BLOCK)
    assert.equal(await rig.writesAtOnce(), false)
    await rig.crashAndDrain()
    const sender = await rig.mesh.run(rig.mesh.nodes[0]!.agent('sender'))
    const receipt = await rig.mesh.run(sender.send('worker', 'a', { durable: true }))
    assert.equal((await rig.mesh.run(receipt.settled)).status, 'delivered')
    assert.deepEqual(rig.handled, ['a'])
  })
})
