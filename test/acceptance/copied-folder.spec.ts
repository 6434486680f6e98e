import assert from 'node:assert/strict'
import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { mock } from 'node:test'
import { createNode } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { until } from '../kit/until.ts'

describe('a copied data folder [slow]', () => {
  afterEach(() => mock.restoreAll())

  it('delivers new messages, also with the clock set back', async () => {
    await using folder = await temporaryFolder()
    await using receiver = await createNode()
    const heard: string[] = []
    await receiver.agent('billing', { receive: ({ data }) => void heard.push(data) })
    const now = Date.now
    let ahead = 0
    mock.method(Date, 'now', () => now() + ahead)
    for (const [name, hours] of [
      ['backup', 0],
      ['discarded', 1],
      ['restored', 2],
      ['clock back', 0]
    ] as const) {
      ahead = hours * 3_600_000
      const dataDir = join(folder.path, name)
      if (name !== 'backup') await cp(join(folder.path, 'backup'), dataDir, { recursive: true })
      await using node = await createNode({ dataDir, bootstrap: receiver.multiaddrs })
      await node.ready()
      const shop = await node.agent('shop')
      const sent = Array.from({ length: 50 }, (_, i) => `${name} ${i}`)
      await Promise.all(
        sent.map(
          async (data) => (await shop.send('billing', data, { durable: true, delivery: 'exactly-once' })).settled
        )
      )
      assert.deepEqual(heard.splice(0).sort(), sent.sort())
    }
  })

  it('stops one of two running copies, and both log it', async () => {
    await using folder = await temporaryFolder()
    await (await createNode({ dataDir: join(folder.path, 'a') })).stop()
    await cp(join(folder.path, 'a'), join(folder.path, 'b'), { recursive: true })
    await using seed = await createNode()
    const actions: unknown[] = []
    const log = (fields: Record<string, unknown>): void => {
      if (fields.kind === 'duplicate-identity') actions.push(fields.action)
    }
    const logger = { debug: log, info: log, warn: log, error: log }
    const start = (name: string) =>
      createNode({ dataDir: join(folder.path, name), bootstrap: seed.multiaddrs, logger, logLevel: 'error' })
    await using a = await start('a')
    await a.ready()
    await using b = await start('b')
    await until('one copy to stop', () => actions.length === 2 && [a.state, b.state].includes('stopped'))
    assert.deepEqual(actions.sort(), ['continuing', 'stopping'])
    assert.deepEqual([a.state, b.state].sort(), ['started', 'stopped'])
  })
})
