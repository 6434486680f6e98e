import assert from 'node:assert/strict'
import { parkingMesh } from './kit.ts'

describe('the parked jobs of a worker that has gone [slow]', function () {
  this.timeout(120_000)

  for (const fault of ['stop', 'silent crash', 'restart', 'restart with the leader']) {
    it(`are woken once after a ${fault}, if they are recent and there is a worker`, async () => {
      await using kit = await parkingMesh()
      const { mesh } = kit
      const starts: string[] = []
      const handler = ({ id }, ctx) => starts.push(id) && ctx.waitFor('go')
      const first = fault.includes('leader') ? -2 : 0
      await kit.host(first, handler)
      await kit.send('old')
      await mesh.advance(100_000)
      await kit.send()
      await mesh.advance(fault === 'stop' ? 200 : 55_000)
      if (fault === 'stop') await mesh.nodes[2]!.stop()
      else if (fault === 'silent crash') mesh.crash(2, { silent: true })
      else await mesh.restart(2 + first)
      if (fault !== 'restart') {
        await mesh.advance(120_000)
        if (fault === 'stop') await kit.replaceLeader()
        assert.partialDeepStrictEqual(await kit.record(), { state: 'scheduled', waitingFor: { notifications: ['go'] } })
      }
      await kit.host(fault.startsWith('restart') ? first : 1, handler)
      await mesh.advance(30_000)
      if (first === 0) await kit.replaceLeader()
      await mesh.advance(30_000)
      assert.deepEqual(starts, ['old', 'job', 'job'])
      assert.partialDeepStrictEqual(await kit.record(), { state: 'scheduled', attempts: 1 })
    })
  }
})
