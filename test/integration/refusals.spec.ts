import assert from 'node:assert/strict'
import { createNode, type Receiver } from '../../src/index.ts'

const LOCAL = { listen: ['127.0.0.1:0'], logger: false as const }

describe('guarantees on real sockets', () => {
  it('refuses exactly-once work that two copies of a state or a sender without a disk cannot keep', async () => {
    await using first = await createNode(LOCAL)
    await using second = await createNode({ ...LOCAL, bootstrap: first.multiaddrs })
    await second.ready()
    const receive: Receiver = (_, ctx) => ctx.commit([{ type: 'put', key: 'total', value: 1 }])
    await first.agent('ledger', { receive })
    const ledger = await second.agent('ledger', { receive })
    const once = { type: 'book', delivery: 'exactly-once' } as const
    await assert.rejects(ledger.send('ledger', 1, once), { code: 'ERR_CONFIG', message: /coordinated: true/ })
    await assert.rejects(ledger.send('ledger', 1, { ...once, id: 'order-7' }), { code: 'ERR_NO_DATA_DIR' })
  })

  it('tries a lock, and names a successor only once it leads', async () => {
    await using voter = await createNode(LOCAL)
    await using client = await createNode({ ...LOCAL, bootstrap: voter.multiaddrs })
    await client.ready()
    const options = { voters: [voter.peerId] }
    const [here, there] = [await voter.consensus('locks', options), await client.consensus('locks', options)]
    await using _held = await here.lock('migrate', { timeout: 0 })
    await assert.rejects(there.lock('migrate', { timeout: 0 }), { code: 'ERR_LOCK_TIMEOUT' })
    const leading = await here.elect('scheduler', await voter.agent('first'))
    await using standby = await there.elect('scheduler', await client.agent('second'))
    const named = standby
      .changes()
      .next()
      .then(({ value }) => [value.agent, standby.isLeader])
    await leading.resign()
    assert.deepEqual(await named, ['second', true])
  })
})
