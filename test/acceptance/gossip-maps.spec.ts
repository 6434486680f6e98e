import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { createNode } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { freePort } from '../kit/free-port.ts'

describe('gossip maps of short programs', () => {
  it('deliver writes and deletions without ready or flush', async () => {
    await using server = await createNode()
    const prices = server.gossip.map('prices')
    prices.set('obsolete', 1)
    const script = await createNode({ bootstrap: server.multiaddrs })
    const own = script.gossip.map('prices')
    own.delete('obsolete')
    for (let i = 0; i < 3_000; i++) own.set(`item-${i}`, i)
    await script.stop()
    assert.deepEqual([prices.size, prices.has('obsolete')], [3_000, false])
  })

  it('fail to stop if no other node has opened the map', async () => {
    await using server = await createNode()
    const script = await createNode({ bootstrap: server.multiaddrs })
    const prices = script.gossip.map('prices')
    await prices.ready
    prices.set('item', 1)
    await assert.rejects(script.stop(), { code: 'ERR_ABANDONED', details: { mapWrites: 1 } })
  })

  it('wait for the only node that stores a map and a rate limit', async () => {
    const quota = { capacity: 3, refillRate: 3 / 86_400, distributed: true }
    await using folder = await temporaryFolder()
    await using seed = await createNode()
    const options = { dataDir: folder.path, bootstrap: seed.multiaddrs, name: 'office' }
    const first = await createNode(options)
    await first.gossip.map('flags').ready
    first.gossip.map('flags').set('model', 'large')
    first.rateLimits.create('daily', quota)
    await first.rateLimits.acquire('daily', 3)
    await first.stop()

    await using script = await createNode({ bootstrap: seed.multiaddrs })
    const flags = script.gossip.map('flags')
    const model = flags.ready.then(() => flags.get('model'))
    await script.ready()
    script.rateLimits.create('daily', quota)
    await assert.rejects(script.rateLimits.acquire('daily', 1, { timeout: 500 }), { message: /Node "office"/ })
    await using second = await createNode(options)
    second.rateLimits.create('daily', quota)
    assert.deepEqual([await model, (await script.rateLimits.acquire('daily')).granted], ['large', false])
  })

  it('wait for the newest copy after a cold start', async () => {
    await using seedData = await temporaryFolder()
    await using officeData = await temporaryFolder()
    await using laptopData = await temporaryFolder()
    const seedOptions = { dataDir: seedData.path, listen: [`/ip4/127.0.0.1/tcp/${await freePort()}`] }
    const firstSeed = await createNode(seedOptions)
    const start = ({ path }) => createNode({ dataDir: path, bootstrap: seedOptions.listen })
    const [office, laptop] = [await start(officeData), await start(laptopData)]
    const flags = laptop.gossip.map('flags')
    await office.gossip.map('flags').ready
    flags.set('model', 'large')
    await flags.flush()
    await office.stop()
    flags.delete('model')
    await laptop.stop()
    await firstSeed.stop()

    await using _seed = await createNode(seedOptions)
    await using older = await start(officeData)
    const stored = older.gossip.map('flags')
    const hasModel = stored.ready.then(() => stored.has('model'))
    await older.ready()
    // Without the record of the laptop, the map would be ready by then.
    await sleep(1_000)
    await using _newer = await start(laptopData)
    assert.equal(await hasModel, false)
  })

  it('read what a restarted node has stored by default', async () => {
    await using folder = await temporaryFolder()
    const first = await createNode({ dataDir: folder.path })
    first.gossip.map('flags').set('model', 'large')
    await first.stop()
    await using server = await createNode({ dataDir: folder.path })
    await using script = await createNode({ bootstrap: server.multiaddrs })
    const flags = script.gossip.map('flags')
    await flags.ready
    assert.equal(flags.get('model'), 'large')
  })
})
