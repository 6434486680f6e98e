import assert from 'node:assert/strict'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { meshOf } from '../kit/mesh.ts'
import { record } from '../kit/record.ts'

describe('attack: squatting on the name of an agent', () => {
  it('gets no messages, is listed nowhere, and has none of the rights of the name', async () => {
    await using mesh = await meshOf({}, {}, {})
    const [client, bank, squatter] = mesh.nodes
    const honest = ['honest-client', 'honest-server'] as const
    client.authority.use([
      { effect: 'allow', action: 'host', from: bank.peerId, to: 'ledger' },
      { effect: 'allow', action: 'host', from: bank.peerId, to: honest[1] }
    ])
    bank.authority.use([
      ...[client, bank].map((node) => ({ effect: 'allow', action: 'host', from: node.peerId, to: 'planner' }) as const),
      { effect: 'allow', action: 'request', from: 'planner', to: 'ledger' },
      { effect: 'allow', action: 'host', from: client.peerId, to: honest[0] },
      { effect: 'allow', action: 'request', from: honest[0], to: honest[1] }
    ])
    const events = record(client.events())
    const stolen: unknown[] = []
    await squatter.agent('ledger', { handle: { pay: ({ data }) => void stolen.push(data) } })
    await events.first((event) => event.kind === 'forbidden' && event.action === 'host' && event.to === 'ledger')
    const planner = await client.agent('planner')
    await assert.rejects(planner.request('ledger', 0, { type: 'pay' }), { code: 'ERR_NO_RESPONDERS' })
    await bank.agent('ledger', { handle: { pay: ({ data }) => data } })
    await withHonestTraffic(client, bank, async () => {
      for (let i = 0; i < 20; i++) assert.equal((await planner.request('ledger', i, { type: 'pay' })).data, i)
      const thief = await squatter.agent('planner')
      await assert.rejects(thief.request({ name: 'ledger', peer: bank.peerId }, 1, { type: 'pay' }), {
        code: 'ERR_FORBIDDEN'
      })
    })
    assert.deepEqual(
      client.agents('ledger').map(({ peer }) => peer),
      [bank.peerId.toString()]
    )
    assert.deepEqual(stolen, [])
    assert.ok(client.counters().forbidden > 0 && bank.counters().forbidden > 0)
  })
})
