import assert from 'node:assert/strict'
import type { Node } from '../../src/index.ts'
import { meshOf } from '../kit/mesh.ts'
import { record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

const JOBS = Array.from({ length: 100 }, (_, i) => i)

async function member(node: Node) {
  const subscription = (await node.agent('worker')).subscribe('jobs', { queue: 'pool', delivery: 'at-least-once' })
  await subscription.ready
  return subscription
}

describe('queue groups over TCP', () => {
  it('work around a stuck member and take over its job when its node stops [fast]', async () => {
    await using mesh = await meshOf({}, {}, {})
    const [a, b, c] = mesh.nodes
    const stuck = (await member(b))[Symbol.asyncIterator]().next()
    const planner = await a.agent('planner')
    await Promise.all(JOBS.map((job) => planner.publish('jobs', job)))
    assert.equal((await stuck).value.data, 0)
    const { all } = record(await member(c))
    await until('the other jobs', () => all.length === 99)
    await b.stop({ drain: false })
    await until('the stuck job', () => all.length === 100)
    assert.deepEqual(
      all.map(({ data }) => data),
      [...JOBS.slice(1), 0]
    )
  })

  it('collect while the only member is replaced, and replay a poison publication', async () => {
    await using mesh = await meshOf({}, {}, {})
    const [a, b, c] = mesh.nodes
    const events = record(a.events()).all
    const planner = await a.agent('planner')
    await member(b)
    await b.stop()
    await Promise.all(JOBS.map((job) => planner.publish('jobs', job, { encrypt: true })))
    const jobs = await member(c)
    const finished = new Set<number>()
    let poison = 3
    const work = async (): Promise<void> => {
      for await (const { data } of jobs) {
        if (data === poison) throw new Error('poison')
        finished.add(data)
      }
    }
    const restart = (): Promise<void> => work().catch(restart)
    void restart()
    await until('the dead letter', () => finished.size === 99 && events.some(({ kind }) => kind === 'dead-letter'))
    const [letter] = await Array.fromAsync(a.deadLetters.list({ agent: 'pool' }))
    assert.deepEqual([letter!.data, letter!.code], [3, 'ERR_MAX_RETRIES'])
    poison = -1
    await a.deadLetters.replay(letter!.id)
    assert.equal(finished.size, 100)
  })
})
