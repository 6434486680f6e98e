import assert from 'node:assert/strict'
import { RELEASE_0_2, releaseRoot } from '../../scripts/release.ts'
import * as current from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const GROUP = { queue: 'billing', durable: 'replicated' } as const

needs('git', 'tar').describe('dead letters of replicated publications between releases [slow]', () => {
  it('outlast an upgrade, a rollback and another upgrade of their voter', async function () {
    this.timeout(240_000)
    const released = await importRelease(releaseRoot(RELEASE_0_2))
    await using folder = await temporaryFolder()
    const options = { dataDir: folder.path, controlPlane: { expect: 1 }, limits: { maxRetries: 0 }, logger: false }
    const lettersOf = (node: current.Node) => Array.fromAsync(node.deadLetters.list())
    for (const [n, release] of [released, current, released].entries()) {
      await using voter: current.Node = await release.createNode(options)
      const agent = await voter.agent('worker')
      await using orders = agent.subscribe('orders', GROUP)
      await orders.ready
      await agent.publish('orders', n, { durable: 'replicated', timeout: 60_000 })
      for await (const _ of orders) break
      await until('the dead letter', async () => (await lettersOf(voter)).some(({ data }) => data === n))
      const backlog = () => voter.metrics().find(({ name }) => name === 'phoenix_queue_backlog_messages')!.values
      await until('the end of the backlog', () => backlog().every(({ value }) => value === 0))
    }
    await using voter = await current.createNode(options)
    await using orders = (await voter.agent('worker')).subscribe('orders', GROUP)
    await orders.ready
    for (const { id } of await lettersOf(voter)) await voter.deadLetters.replay(id)
    const loop = orders[Symbol.asyncIterator]()
    const replayed = [await loop.next(), await loop.next(), await loop.next()].map(({ value }) => value.data)
    assert.deepEqual([replayed, await lettersOf(voter)], [[0, 2, 1], []])
  })
})
