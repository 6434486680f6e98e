import assert from 'node:assert/strict'
import type { Clock } from '../../src/base/ports.ts'
import type { Receipt } from '../../src/index.ts'
import { assemble } from '../../src/node/assemble.ts'
import { resolveConfig } from '../../src/node/config/config.ts'
import { World } from '../../src/testing/world.ts'

/** The simulated event-loop lag in ms, above the `OVERLOAD` target. */
const LATE = 700

/**
 * Two nodes. The receiver's timers fire late while `load.late` is set. With `idle`, the lag comes from other processes.
 */
async function fixture({ idle = false } = {}) {
  const world = new World({ seed: 7, latency: [1, 1], disks: { syncLatency: [1, 1] } })
  const { time } = world
  const load = { late: 0 }
  const { address, ...there } = await world.place('receiver')
  const clock: Clock = {
    now: () => there.clock.now(),
    monotonic: () => there.clock.monotonic(),
    after: (ms, fn) => there.clock.after(ms + load.late, fn),
    endOfIteration: (fn) => there.clock.endOfIteration(fn)
  }
  const receiver = await time.run(
    assemble(resolveConfig({ name: 'receiver' }), { ...there, clock, busy: idle ? () => 0 : clock.monotonic }),
    60_000
  )
  const bootstrap = [address]
  const { address: _, ...here } = await world.place('sender')
  const sender = await time.run(assemble(resolveConfig({ name: 'sender', bootstrap }), here), 60_000)
  await time.run(sender.ready(), 60_000)
  return { time, receiver, sender, load }
}

describe('load shedding', () => {
  it('does not apply to an idle node with late timers', async () => {
    const { time, receiver, sender, load } = await fixture({ idle: true })
    await time.run(receiver.agent('worker', { handle: { double: ({ data }) => 2 * data } }), 60_000)
    const agent = await time.run(sender.agent('sender'), 60_000)
    load.late = LATE
    await time.advance(5_000)
    const reply = await time.run(agent.request('worker', 21, { type: 'double', priority: 'low' }), 60_000)
    assert.deepEqual([reply.data, receiver.counters().shed], [42, 0])
    await time.run(Promise.all([sender.stop(), receiver.stop()]), 60_000)
  })

  it('spares a light caller', async () => {
    const { time, receiver, sender, load } = await fixture()
    await time.run(receiver.agent('worker', { handle: { work: () => 0 } }), 60_000)
    const [heavy, light] = await time.run(Promise.all([sender.agent('heavy'), sender.agent('light')]), 60_000)
    load.late = LATE
    for (let second = 0; second < 6; second++) {
      for (let n = 0; n < 30; n++) heavy.request('worker', n, { type: 'work' }).catch(() => {})
      await time.advance(1_000)
      await time.run(light.request('worker', 0, { type: 'work' }), 60_000)
    }
    await assert.rejects(time.run(heavy.request('worker', 0, { type: 'work' }), 60_000), { code: 'ERR_OVERLOADED' })
    await time.run(Promise.all([sender.stop(), receiver.stop()]), 60_000)
  })

  it('delays a durable message without using up its retries', async () => {
    const { time, receiver, sender, load } = await fixture()
    const heard: unknown[] = []
    await time.run(receiver.agent('worker', { receive: ({ data }) => void heard.push(data) }), 60_000)
    const agent = await time.run(sender.agent('sender'), 60_000)
    load.late = LATE
    await time.advance(5_000)
    const ends: (Receipt | Error)[] = []
    const options = { delivery: 'at-least-once', durable: true, ordering: 'none' } as const
    const receipt = await time.run(agent.send('worker', 1, options), 60_000)
    receipt.settled.then(
      (end) => ends.push(end),
      (error) => ends.push(error)
    )
    await time.advance(120_000)
    assert.ok(receiver.counters().shed > 4, `${receiver.counters().shed} refusals`)
    assert.deepEqual([ends, heard], [[], []])
    load.late = 0
    const end = await time.run(receipt.settled, 120_000)
    assert.deepEqual([end.status, heard], ['delivered', [1]])
    assert.ok(end.attempts > 4, `${end.attempts} attempts`)
    await time.run(Promise.all([sender.stop(), receiver.stop()]), 60_000)
  })
})
