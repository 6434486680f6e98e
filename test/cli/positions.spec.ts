import assert from 'node:assert/strict'
import { join } from 'node:path'
import { createNode, type MeshError } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { within } from './phoenix.ts'

const READERS = {
  subscription: { durable: true, name: 'books' },
  'queue group': { queue: 'packers' }
} as const

describe('phoenix positions delete without a control plane', () => {
  for (const [kind, options] of Object.entries(READERS)) {
    for (const where of ['publisher', 'subscriber', 'temporary node'] as const) {
      it(`frees a log that a closed ${kind} holds, on the ${where}`, async () => {
        await using folder = await temporaryFolder()
        const folderOf = (name: string): string => join(folder.path, name)
        const limits = { retention: { messages: 20 } }
        await using publisher = await createNode({ dataDir: folderOf('publisher'), limits, logger: false })
        const bootstrap = publisher.multiaddrs.map(String)
        await using subscriber = await createNode({ dataDir: folderOf('subscriber'), bootstrap, logger: false })
        await subscriber.ready()
        const shop = await publisher.agent('shop')
        const subscription = (await subscriber.agent('audit')).subscribe('orders.>', options)
        await subscription.ready
        await subscription.close()
        const flood = async (timeout: number): Promise<void> => {
          for (let i = 0; i < 100; i++) await shop.publish('orders.eu', i, { timeout })
        }
        let advice = ''
        await assert.rejects(flood(500), ({ message }: MeshError) => {
          advice = message.split(': phoenix ')[1]!
          return true
        })
        const session = where === 'temporary node' ? ['--bootstrap', bootstrap[0]!] : ['--data', folderOf(where)]
        const { stdout, stderr } = await within([...advice.replaceAll("'", '').split(' '), ...session])
        await flood(10_000)
        assert.equal(stdout.trim(), 'deleted', stderr)
      })
    }
  }
})
