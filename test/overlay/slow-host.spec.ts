import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { createNode, type Node } from '../../src/index.ts'
import { delayProxy } from '../kit/delay-proxy.ts'
import { meshOf } from '../kit/mesh.ts'
import { record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

const limits = { directFanout: 0 }

interface Gossipsub {
  getTopics(): string[]
  getMeshPeers(topic: string): string[]
  handleReceivedMessage(from: unknown, message: { data: Uint8Array }): Promise<void>
}

const gossipsubOf = (node: Node) => node.libp2p.services.gossip as Gossipsub

describe('broadcasts among real nodes [slow]', () => {
  it('reach each subscriber of a full mesh once', async () => {
    await using mesh = await meshOf({ limits }, { limits }, { limits }, { limits })
    const [publisher, ...readers] = mesh.nodes
    const feed = await publisher.agent('feed')
    const feeds = await Promise.all(
      readers.map(async (node) => (await node.agent('reader')).subscribe('feed', { delivery: 'at-most-once' }))
    )
    await Promise.all(feeds.map(({ ready }) => ready))
    const heard = feeds.map((subscription) => record(subscription))
    const services = readers.map(gossipsubOf)
    const isDirect = (service: Gossipsub): boolean =>
      service.getTopics().length === 1 && service.getMeshPeers(service.getTopics()[0]!).length === 0
    let copies = 0
    for (const service of services) {
      const handle = service.handleReceivedMessage.bind(service)
      service.handleReceivedMessage = (from, message) => {
        if (message.data.length > 1_000) copies++
        return handle(from, message)
      }
    }
    let count = 0
    // The first publications use links, and a subscriber asks for forwarding until its streams are open.
    await until('one copy for each subscriber', async () => {
      if (!services.every(isDirect)) return false
      copies = 0
      count++
      await feed.publish('feed', randomBytes(2_000))
      await until('its delivery', () => heard.every(({ all }) => all.length === count))
      await feed.publish('feed', 0)
      count++
      await until('the next delivery', () => heard.every(({ all }) => all.length === count))
      return copies === readers.length
    })
  })

  it('stop crossing the slow link of a node that does not subscribe', async () => {
    const options = { limits, overlay: { type: 'hyparview' } } as const
    await using fast = await createNode({ ...options, listen: ['127.0.0.1:0'] })
    const port = Number(/tcp\/(\d+)/.exec(String(fast.multiaddrs[0]))![1])
    using proxy = await delayProxy(port, 5, 125_000)
    await using slow = await createNode({ ...options, listen: [], bootstrap: [`127.0.0.1:${proxy.port}`] })
    await until('the overlay', () => fast.overlay.neighbours.length === 1 && slow.overlay.neighbours.length === 1)
    const feed = await fast.agent('feed')
    const stream = () =>
      slow.libp2p
        .getConnections()
        .flatMap(({ streams }) => streams)
        .find(({ protocol }) => /plumtree.*normal/.test(protocol))
    const publish = (): Promise<unknown> => feed.publish('feed', randomBytes(50_000))
    await until('the first payloads', async () => (await publish()) && stream() !== undefined)
    await until('the backlog to be discarded', async () => (await publish()) && stream() === undefined)
    for (let i = 0; i < 20; i++) await publish()
    await slow.agent('echo', { receive: () => {} })
    await until('the agent', () => feed.send('echo', 0).then(Boolean, () => false))
    assert.equal(stream(), undefined)
  })
})
