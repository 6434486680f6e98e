import assert from 'node:assert/strict'
import { RELEASE_0_2, releaseRoot } from '../../scripts/release.ts'
import * as current from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const lettersOf = (node: current.Node) => Array.fromAsync(node.deadLetters.list())

needs('git', 'tar').describe('subscription handlers and queue groups beside 0.2.0 [slow]', () => {
  it('keep a letter that the leader cannot keep, and retry on an older member', async function () {
    this.timeout(240_000)
    const released = await importRelease(releaseRoot(RELEASE_0_2))
    await using folder = await temporaryFolder()
    const options = { dataDir: folder.path, controlPlane: { expect: 1 }, logger: false }
    await using older: current.Node = await released.createNode(options)
    await using node = await current.createNode({ bootstrap: older.multiaddrs.map(String), logger: false })
    const agent = await node.agent('ledger')
    let runs = 0
    const named = { durable: 'replicated', name: 'audit' } as const
    await using orders = agent.subscribe('orders', (_, ctx) => (++runs === 1 ? ctx.term() : undefined), named)
    await orders.ready
    await agent.publish('orders', 1, { durable: 'replicated', timeout: 60_000 })
    await until('the dead letter', async () => (await lettersOf(node)).length > 0)
    await node.deadLetters.replay((await lettersOf(node))[0]!.id)
    assert.equal(runs, 2)

    await using member = (await older.agent('worker')).subscribe('work', { queue: 'pool', delivery: 'at-least-once' })
    await member.ready
    await agent.publish('work', 2)
    for (let attempt = 1; attempt <= 4; attempt++) for await (const _ of member) break
    await until('the dead letter of the group', async () => (await lettersOf(node))[0]?.attempts === 4)
  })

  for (const durable of [true, 'replicated'] as const) {
    it(`leave a position with finished messages that the release resumes without loss: durable ${durable}`, async function () {
      this.timeout(240_000)
      const released = await importRelease(releaseRoot(RELEASE_0_2))
      await using folder = await temporaryFolder()
      await using voter = await current.createNode({
        dataDir: `${folder.path}/voter`,
        controlPlane: { expect: 1 },
        logger: false
      })
      const options = {
        dataDir: `${folder.path}/reader`,
        bootstrap: voter.multiaddrs.map(String),
        logger: false
      } as const
      const named = { durable, name: 'audit', delivery: 'at-least-once' } as const
      const shop = await voter.agent('shop')
      {
        await using node = await current.createNode(options)
        await node.ready()
        let finished = 0
        const ledger = await node.agent('ledger')
        await ledger.subscribe('orders', ({ data }, ctx) => (data === 0 ? ctx.postpone(3_600_000) : finished++), named)
          .ready
        for (const data of [0, 1, 2]) await shop.publish('orders', data, { durable, timeout: 60_000 })
        await until('the later messages', () => finished === 2)
      }
      await using older: current.Node = await released.createNode(options)
      const read: unknown[] = []
      for await (const { data } of (await older.agent('ledger')).subscribe('orders', named))
        if (read.push(data) === 3) break
      assert.deepEqual(read, [0, 1, 2])
    })
  }
})
