import assert from 'node:assert/strict'
import { Templates } from '../../src/messaging/options/templates.ts'
import { sourceOf } from '../../src/messaging/source.ts'
import { PublicationFactory } from '../../src/pubsub/common/publishing.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { type NodeInternals, openInternals } from '../kit/node-internals.ts'
import { record } from '../kit/record.ts'

/** Makes this host send with the source of another host's agent. */
function speakingAs(victim: NodeInternals, agent: string, { node, services }: NodeInternals): Templates {
  const { lineage } = services.messageBuilder
  return new Templates(sourceOf(victim.peer, agent), lineage, 'point-to-point', node.config.limits)
}

describe('attack: a forged source', () => {
  it("closes the forger's stream, with or without access rules", async () => {
    await using bank = await openInternals()
    await using victim = await openInternals({ bootstrap: bank.node.multiaddrs })
    await using forger = await openInternals({ bootstrap: bank.node.multiaddrs })
    await forger.node.ready({ peers: 2 })
    const events = record(bank.node.events())
    const heard: unknown[] = []
    await bank.node.agent('ledger', { receive: ({ data }) => void heard.push(data) })
    await victim.node.agent('planner')
    const forged = speakingAs(victim, 'planner', forger).for('ledger', { delivery: 'at-least-once', maxRetries: 0 })
    const steal = async (): Promise<void> => {
      await assert.rejects(forger.services.delivery.sendReliably(forged, 'pay the thief', undefined))
      await events.first(
        (event) =>
          event.kind === 'refused' && 'code' in event && event.code === 'ERR_UNTRUSTED' && event.peer === forger.peer
      )
    }
    await withHonestTraffic(victim.node, bank.node, steal)
    bank.node.authority.use([
      { effect: 'allow', action: 'host', from: victim.peer, to: '*' },
      { effect: 'allow', action: '*', from: victim.peer, to: '*' }
    ])
    await withHonestTraffic(victim.node, bank.node, steal)
    assert.deepEqual(heard, [])
  })

  it('reaches no subscription', async () => {
    await using reader = await openInternals()
    await using victim = await openInternals({ bootstrap: reader.node.multiaddrs })
    await using forger = await openInternals({ bootstrap: reader.node.multiaddrs })
    await forger.node.ready({ peers: 2 })
    const subscription = (await reader.node.agent('audit')).subscribe('orders.*')
    await subscription.ready
    const heard: string[] = []
    const reading = (async () => {
      for await (const { source } of subscription) heard.push(source)
    })()
    await withHonestTraffic(victim.node, reader.node, async () => {
      const shop = await forger.node.agent('shop')
      const { messageBuilder, pubsub } = forger.services
      const publications = new PublicationFactory(messageBuilder, () => undefined)
      const forged = publications.message(sourceOf(victim.peer, 'shop'), 'orders.new', 1, {}, undefined, Date)
      await pubsub.publish(forged, { waitFor: { subscribers: 1 } })
      await shop.publish('orders.new', 2, { waitFor: { subscribers: 1 } })
      await (await victim.node.agent('shop')).publish('orders.new', 3, { waitFor: { subscribers: 1 } })
    })
    await subscription.close()
    await reading
    assert.deepEqual(heard.toSorted(), [sourceOf(forger.peer, 'shop'), sourceOf(victim.peer, 'shop')].toSorted())
    assert.equal(subscription.stats().malformed, 1)
  })
})
