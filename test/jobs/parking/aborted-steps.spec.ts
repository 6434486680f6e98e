import assert from 'node:assert/strict'
import { numbers } from '../../kit/numbers.ts'
import { hang } from '../replay/kit.ts'
import { parkingMesh } from './kit.ts'

const KEYED = { key: 'document', maxRetries: 0, retryFor: 0 }

/** The step of the job `old` ignores its signal, and takes `ms`. */
async function started(end: string, ms = 20_000, voters = 1, sendsNext = true) {
  const kit = await parkingMesh({ voters })
  const writes: string[] = []
  const handler = ({ id }, ctx) => {
    const write = () => kit.mesh.sleep(id === 'old' ? ms : 10).then(() => writes.push(id))
    const step = ctx.step('write', write, end === 'timeout' ? { timeout: 2_000 } : {})
    // A handler that awaited the step would keep the key in its own worker's queue.
    return Promise.race([step, end === 'race' ? ctx.sleep('limit', 2_000) : hang(ctx.signal)])
  }
  await kit.hostAll(handler, { concurrency: 4, ...(end === 'maxDuration' && { maxDuration: 2_000 }) })
  await kit.send('old', KEYED)
  await kit.mesh.advance(1_000)
  if (sendsNext) await kit.send('new', { ...KEYED, ...(end === 'restart' && { onKey: 'restart' }) })
  if (end === 'cancel') await kit.jobs.cancel('worker', 'old')
  await kit.mesh.advance(3_000)
  const { worker } = await kit.record('old')
  return { ...kit, writes, worker: kit.mesh.nodes.findIndex(({ peerId }) => String(peerId) === worker) }
}

describe("a key's next job [slow]", function () {
  this.timeout(120_000)

  for (const end of ['restart', 'cancel', 'timeout', 'maxDuration', 'race']) {
    for (const voters of [1, 3]) {
      it(`waits for a step that was aborted by ${end}${voters > 1 ? ', under a new leader' : ''}`, async () => {
        await using kit = await started(end, 20_000, voters)
        if (voters > 1) await kit.replaceLeader()
        await kit.send('other', { key: 'other' })
        await kit.result('new')
        assert.deepEqual(kit.writes, ['other', 'old', 'new'])
      })
    }
  }

  for (const end of ['cancel', 'timeout', 'race']) {
    it(`waits for a step that was aborted by ${end}, if its worker is slow to report to a new leader`, async () => {
      await using kit = await started(end, 20_000, 1, false)
      kit.mesh.partition([kit.worker], [0, 1, 2, 3].toSpliced(kit.worker, 1))
      await kit.replaceLeader()
      await kit.send('new', KEYED)
      await kit.mesh.advance(3_000)
      kit.mesh.heal()
      await kit.result('new')
      assert.deepEqual(kit.writes, ['old', 'new'])
    })
  }

  it('waits for a lease if that worker has died with the leader, and holds up no other job', async () => {
    await using kit = await started('cancel', 900_000, 1, false)
    kit.mesh.crash(kit.worker)
    await kit.replaceLeader()
    // Some of the other jobs may be sent to the dead worker before its death is known.
    const others = numbers(12).flatMap((i) => [kit.send(`other-${i}`, { key: `other-${i}` }), kit.send(`plain-${i}`)])
    await Promise.all([kit.send('new', KEYED), ...others])
    await kit.mesh.advance(1_000)
    assert.deepEqual(new Set(kit.writes.map((id) => id.split('-')[0])), new Set(['other', 'plain']))
    await kit.result('new', 4_500)
  })

  it('starts when the worker of that step has died', async () => {
    await using kit = await started('cancel', 900_000)
    kit.mesh.crash(kit.worker, { silent: true })
    await kit.result('new', 15_000)
  })

  it('starts after two minutes if that step never ends', async () => {
    await using kit = await started('cancel', 900_000)
    await kit.result('new', 125_000)
    assert.deepEqual(kit.writes, ['new'])
  })
})
