import assert from 'node:assert/strict'
import { cp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createNode, type Node } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

const range = (length: number, from = 0): number[] => Array.from({ length }, (_, i) => from + i)

function start(dataDir: string, peer?: Node, voters: string[] = []): Promise<Node> {
  return createNode({
    dataDir,
    controlPlane: { voters },
    listen: ['/ip4/127.0.0.1/tcp/0'],
    bootstrap: peer?.multiaddrs.map(String) ?? []
  })
}

async function publish(node: Node, data: number[], topic = 'orders'): Promise<void> {
  const shop = await node.agent('shop')
  await Promise.all(data.map((n) => shop.publish(topic, n, { durable: true })))
}

/** Runs a node until it has published the data. */
async function publishOnce(dataDir: string, data: number[], peer?: Node, topic?: string): Promise<void> {
  await using node = await start(dataDir, peer)
  if (peer !== undefined) await node.ready()
  await publish(node, data, topic)
}

async function restore(dataDir: string): Promise<void> {
  await rm(dataDir, { recursive: true })
  await cp(`${dataDir}.copy`, dataDir, { recursive: true })
}

async function audit(node: Node): Promise<() => number[]> {
  const subscription = (await node.agent('audit')).subscribe('orders', { durable: true, name: 'audit' })
  await subscription.ready
  const { all } = record(subscription)
  return () => all.map(({ data }) => data)
}

describe('durable subscriptions and a data folder restored from a copy [slow]', () => {
  for (const [count, lostTopic] of [
    [5, 'orders'],
    [40, 'orders'],
    [40, 'other']
  ] as const) {
    it(`deliver ${count} publications that reuse the numbers of 20 lost ones on "${lostTopic}"`, async () => {
      await using folder = await temporaryFolder()
      const [shop, reader] = [join(folder.path, 'shop'), join(folder.path, 'reader')]
      {
        await using node = await start(reader)
        const seen = await audit(node)
        await publishOnce(shop, range(10), node)
        await cp(shop, `${shop}.copy`, { recursive: true })
        await publishOnce(shop, range(20, 10), node, lostTopic)
        await until('the first publications', () => seen().length === (lostTopic === 'orders' ? 30 : 10))
      }
      await restore(shop)
      await publishOnce(shop, range(count, 100))
      await using publisher = await start(shop)
      await using node = await start(reader, publisher)
      const events = record(node.events())
      const seen = await audit(node)
      await until('the new publications', () => seen().includes(99 + count))
      assert.deepEqual(seen(), range(count, 100))
      await events.first(({ kind }) => kind === 'lost')
    })
  }

  for (const count of [2, 30]) {
    it(`deliver ${count} new totally ordered publications of a restored sole voter, after reporting the gap`, async () => {
      await using folder = await temporaryFolder()
      const [shop, reader] = [join(folder.path, 'shop'), join(folder.path, 'reader')]
      const first = await start(shop)
      const voters = [String(first.peerId)]
      await first.stop()
      const order = async (node: Node, data: number[]): Promise<void> => {
        const agent = await node.agent('shop')
        for (const n of data) await agent.publish('orders', n, { ordering: 'total', timeout: 30_000 })
      }
      {
        await using voter = await start(shop, undefined, voters)
        await order(voter, [0])
      }
      await cp(shop, `${shop}.copy`, { recursive: true })
      {
        await using voter = await start(shop, undefined, voters)
        await using node = await start(reader, voter, voters)
        await node.ready()
        const seen = await audit(node)
        await order(voter, range(15, 1))
        await until('the first publications', () => seen().includes(15))
      }
      await restore(shop)
      await using voter = await start(shop, undefined, voters)
      await order(voter, range(count, 100))
      await using node = await start(reader, voter, voters)
      const events = record(node.events())
      const subscription = (await node.agent('audit')).subscribe('orders', { durable: true, name: 'audit' })
      // The restored voter starts a new epoch, which compacts the publication in the copy.
      await assert.rejects(subscription[Symbol.asyncIterator]().next(), { code: 'ERR_GAP' })
      await events.first(({ kind }) => kind === 'sequence-rewound')
      const { all } = record(subscription)
      await until('the new publications', () => all.at(-1)?.data === 99 + count)
      assert.deepEqual(
        all.map(({ data }) => data),
        range(count, 100)
      )
    })
  }

  it('repeat what a restored subscriber had read since the copy', async () => {
    await using folder = await temporaryFolder()
    const reader = join(folder.path, 'reader')
    await using publisher = await start(join(folder.path, 'shop'))
    const read = async (count: number): Promise<number[]> => {
      await using node = await start(reader, publisher)
      const seen = await audit(node)
      await until(`${count} publications`, () => seen().length >= count)
      return await seen()
    }
    await read(0)
    await cp(reader, `${reader}.copy`, { recursive: true })
    await publish(publisher, range(10))
    await read(10)
    await restore(reader)
    await publish(publisher, range(10, 10))
    assert.deepEqual(await read(20), range(20))
  })
})
