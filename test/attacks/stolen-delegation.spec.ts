import assert from 'node:assert/strict'
import { readDelegation, writeDelegation } from '../../protocols/delegation/codec.ts'
import type { Node } from '../../src/index.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { type NodeInternals, openInternals } from '../kit/node-internals.ts'
import { record } from '../kit/record.ts'

const FORBIDDEN = { code: 'ERR_FORBIDDEN' }

/** `planner` may read and write the ledger, and has delegated read access to `helper`. */
async function fixture() {
  const bank = await openInternals()
  const owner = await openInternals({ bootstrap: bank.node.multiaddrs })
  const friend = await openInternals({ bootstrap: bank.node.multiaddrs })
  const thief = await openInternals({ bootstrap: bank.node.multiaddrs })
  bank.node.authority.use([
    { effect: 'allow', action: 'host', from: owner.peer, to: '*' },
    { effect: 'allow', action: 'request', from: 'planner', to: 'ledger' },
    { effect: 'allow', action: 'request', from: 'honest-client', to: 'honest-server' }
  ])
  await bank.node.agent('ledger', { handle: { read: () => 'read', write: () => 'written' } })
  const planner = await owner.node.agent('planner')
  const delegation = planner.delegate({ name: 'helper', peer: friend.peer }, { to: 'ledger', type: 'read' })
  const ask = async ({ node }: { node: Node }, name: string, type: string, shown: string): Promise<unknown> => {
    await using agent = await node.agent(name)
    return (await agent.request('ledger', 1, { type, delegation: shown })).data
  }
  const close = async (): Promise<void> => {
    for (const one of [thief, friend, owner, bank]) await one[Symbol.asyncDispose]()
  }
  return { bank, owner, friend, thief, delegation, ask, [Symbol.asyncDispose]: close }
}

describe('attack: a stolen delegation', () => {
  it('grants the thief nothing', async () => {
    await using given = await fixture()
    const { bank, owner, friend, thief, delegation, ask } = given
    const events = record(bank.node.events())
    await withHonestTraffic(owner.node, bank.node, async () => {
      assert.equal(await ask(friend, 'helper', 'read', delegation), 'read')
      await assert.rejects(ask(thief, 'helper', 'read', delegation), FORBIDDEN)
      await assert.rejects(ask(friend, 'thief', 'read', delegation), FORBIDDEN)
      await events.first((event) => event.kind === 'forbidden' && event.delegation === 'it was issued to another agent')
      assert.equal(await ask(friend, 'helper', 'read', delegation), 'read')
    })
    assert.ok(bank.node.counters().forbidden >= 2)
  })

  it('cannot be widened by editing or re-delegating it', async () => {
    await using given = await fixture()
    const { bank, owner, friend, thief, delegation, ask } = given
    const events = record(bank.node.events())
    const grant = readDelegation(delegation).grants[0]!
    const from = { peer: owner.peer, agent: 'planner' }
    const signed = ({ host }: NodeInternals, held: string | undefined, constraints: object): string =>
      writeDelegation(from, held, { ...grant, type: undefined, ...constraints }, host.sign)
    await withHonestTraffic(owner.node, bank.node, async () => {
      // The grant is signed by its holder instead of its issuer.
      await assert.rejects(ask(friend, 'helper', 'write', signed(friend, undefined, {})), FORBIDDEN)
      await events.first((event) => event.kind === 'forbidden' && event.delegation === 'it is forged')
      const onward = signed(friend, delegation, { peer: thief.peer, agent: 'helper' })
      assert.equal(await ask(thief, 'helper', 'read', onward), 'read')
      await assert.rejects(ask(thief, 'helper', 'write', onward), FORBIDDEN)
      await events.first((event) => event.kind === 'forbidden' && event.delegation === 'it does not cover this action')
      // The grant is detached from its chain.
      const alone = signed(thief, delegation, { peer: thief.peer, agent: 'helper' })
      await assert.rejects(ask(thief, 'helper', 'read', alone), FORBIDDEN)
    })
  })
})
