import assert from 'node:assert/strict'
import { join } from 'node:path'
import { createNode } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { until } from '../kit/until.ts'
import { NAMED, range, read, SHARED, sorted } from '../pubsub/replicated/kit.ts'

const REPLICATED = { durable: 'replicated', timeout: 60_000 } as const

describe('replicated topics on real sockets and disks', () => {
  async function replaceEveryProcess(largestBytes: number): Promise<void> {
    await using folder = await temporaryFolder()
    await using seed = await createNode()
    const bootstrap = seed.multiaddrs
    const startVoters = () =>
      Promise.all(
        [0, 1, 2].map((i) => createNode({ dataDir: join(folder.path, `${i}`), bootstrap, controlPlane: { expect: 3 } }))
      )
    const large = Buffer.alloc(largestBytes, 'payload')
    const got = { named: [] as number[], shared: [] as number[] }
    let voters = await startVoters()
    try {
      for (const round of [0, 1]) {
        {
          await using publisher = await createNode({ bootstrap })
          const shop = await publisher.agent('shop')
          const publish = (n: number) =>
            shop.publish('orders.eu', { n, large: n === 3 ? large : undefined }, REPLICATED)
          await Promise.all(range(10 * round, 10 * round + 10).map(publish))
        }
        await Promise.all(voters.map((voter) => voter.stop()))
        voters = await startVoters()
        await (await seed.agent(`probe-${round}`)).publish('probe', 0, REPLICATED)
        await using node = await createNode({ bootstrap })
        const agent = await node.agent('ledger')
        const named = read(agent.subscribe('orders.>', { ...NAMED, from: 'start' }))
        const shared = read(agent.subscribe('orders.>', { ...SHARED, from: 'start' }))
        await until('both have read the round', () => named.got.length >= 10 && shared.got.length >= 10)
        await node.stop()
        if (round === 0) assert.ok(large.equals(named.got[3].large))
        got.named.push(...named.got.map(({ n }) => n))
        got.shared.push(...shared.got.map(({ n }) => n))
        assert.deepEqual([named.errors, shared.errors], [[], []])
      }
      assert.deepEqual([got.named, sorted(got.shared)], [range(0, 20), range(0, 20)])
    } finally {
      await Promise.all(voters.map((voter) => voter.stop()))
    }
  }

  it('keep publications and positions while every process is replaced', () => replaceEveryProcess(100_000))

  it('keep a publication of 15 MiB while every process is replaced [slow]', () => replaceEveryProcess(15 * 2 ** 20))
})
