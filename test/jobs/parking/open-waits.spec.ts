import assert from 'node:assert/strict'
import { numbers } from '../../kit/numbers.ts'
import { parkingMesh } from './kit.ts'

const down = (headers = {}) => Object.assign(new Error('The provider is down.'), { status: 503, headers })
const stoppable = (ctx, ask, ms) =>
  Promise.race([
    ctx.step('ask', ask),
    ctx.waitFor('stop').then(() => 'stopped'),
    ctx.sleep('deadline', ms).then(() => 'overdue')
  ])

describe('the open waits of a job [slow]', function () {
  this.timeout(180_000)

  it('end its retry delay, which other notifications leave as it is', async () => {
    await using kit = await parkingMesh()
    const { mesh, jobs } = kit
    const calls: number[] = []
    const ask = async () => {
      await mesh.sleep(300)
      if (calls.push(mesh.now) <= 3) throw down({ 'retry-after': '100' })
      return 'answered'
    }
    await kit.hostAll(({ id }, ctx) => stoppable(ctx, ask, id === 'job-1' ? 30_000 : 900_000))
    await kit.sendMany(3)
    await mesh.advance(3_000)
    await kit.replaceLeader()
    assert.equal((await kit.waitingFor('stop')).length, 3)
    await jobs.notify('worker', 'job-0', 'stop')
    await jobs.notify('worker', 'job-2', 'other')
    assert.equal(await kit.result('job-0', 10_000), 'stopped')
    assert.equal(await kit.result('job-1', 30_000), 'overdue')
    assert.equal(await kit.result('job-2', 120_000), 'answered')
    assert.equal(calls.length, 4)
    assert.ok(calls[3]! - calls[0]! >= 100_000)
  })

  for (const backlog of [0, 2_500]) {
    it(`get through an outage with a backlog of ${backlog}, while the provider gets only probes`, async () => {
      await using kit = await parkingMesh()
      const { mesh, jobs } = kit
      const calls: number[] = []
      const ask = async () => {
        calls.push(mesh.now)
        await mesh.sleep(1_000)
        throw down()
      }
      await kit.hostAll((_, ctx) => stoppable(ctx, ask, 90_000), { concurrency: 100 })
      const deadline = mesh.now + 90_000
      await kit.sendMany(60)
      await mesh.advance(1_500)
      await Promise.all(numbers(backlog + 20).map((i) => kit.send(`later-${i}`)))
      await mesh.advance(30_000)
      assert.equal((await kit.waitingFor('stop')).filter((id) => id.startsWith('job')).length, 60)
      const before = calls.length
      for (const i of numbers(50)) await jobs.notify('worker', `job-${i}`, i < 20 ? 'stop' : 'other')
      await kit.succeeded(20, 'worker', 3_000)
      await mesh.advance(deadline + 3_000 - mesh.now)
      for (const i of numbers(60)) assert.equal((await kit.record(`job-${i}`)).result, i < 20 ? 'stopped' : 'overdue')
      for (let i = before; i < calls.length; i++)
        assert.ok(calls[i]! - calls[i - 1]! > 900, 'a probe follows the last by a second')
    })
  }

  it('do not exempt its retries from a rate', async () => {
    await using kit = await parkingMesh()
    await kit.jobs.limit({ agent: 'worker' }, { rate: 1, per: 60_000 })
    let calls = 0
    const ask = () => kit.mesh.sleep(300).then(() => ++calls && Promise.reject(down()))
    await kit.hostAll((_, ctx) => stoppable(ctx, ask, 900_000))
    await kit.send()
    await kit.mesh.advance(90_000)
    assert.equal(calls, 2)
  })

  it('are all found, whether it runs or is parked', async () => {
    await using kit = await parkingMesh({ workers: 1 })
    await kit.hostAll((_, ctx) =>
      Promise.all([
        ctx.step('work', () => kit.mesh.sleep(10_000)),
        ...numbers(2_000).flatMap((i) => [ctx.waitFor(`reviewer ${i}`), ctx.sleep(`reminder ${i}`, 900_000)])
      ])
    )
    await kit.send()
    for (const state of ['running', 'scheduled']) {
      await kit.mesh.advance(8_000)
      const record = await kit.record()
      assert.deepEqual([record.state, record.waitingFor!.notifications.length], [state, 2_000])
      for (const name of ['reviewer 1999', 'reminder 1999']) assert.deepEqual(await kit.waitingFor(name), ['job'])
    }
  })
})
