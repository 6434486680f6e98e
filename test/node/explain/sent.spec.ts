import assert from 'node:assert/strict'
import type { SendOptions } from '../../../src/index.ts'
import { withMesh } from '../../agent/fixtures.ts'

const TEXT = Array.from({ length: 5_000 }, (_, i) => i).join(' ')

describe('explaining a sent message', () => {
  it('works by receipt or id', async () => {
    await withMesh({ nodes: 2 }, async (mesh) => {
      const [near, far] = mesh.nodes
      await far!.agent('worker', { receive: () => {} })
      const sender = await near!.agent('sender')
      const options = { delivery: 'at-least-once', priority: 'high' } as const
      const receipt = await sender.send('worker', { TEXT }, options)
      for (const sent of [receipt, { id: receipt.id }]) {
        const told = near!.explain(sent)
        assert.deepEqual([told.sent?.id, told.sent?.status, told.sent?.attempts], [receipt.id, 'delivered', 1])
        assert.equal(told.member?.peer, String(far!.peerId))
        assert.deepEqual([told.transport.chosen, told.route.chosen], [receipt.transport, receipt.route])
        assert.deepEqual([told.format.chosen, told.compression.chosen], ['messagepack', 'zstd'])
        assert.match(told.compression.reason, /^\d{5} bytes became \d+$/)
        assert.deepEqual([told.lane.chosen, told.guarantee.chosen], ['control', 'at-least-once'])
        assert.match(told.guarantee.reason, /implied by the type/)
      }
    })
  })

  it('reports the lane by uncompressed size, raw bytes and explicit ordering', async () => {
    await withMesh({ nodes: 2 }, async (mesh) => {
      const [near, far] = mesh.nodes
      await far!.agent('worker', { receive: () => {} })
      const sender = await near!.agent('sender')
      await sender.send('worker', 'hello')
      const large = near!.explain(await sender.send('worker', TEXT.repeat(4)))
      assert.deepEqual([large.lane.chosen, large.compression.chosen], ['bulk', 'zstd'])
      const bytes = near!.explain(await sender.send('worker', new Uint8Array(10), { ordering: 'none' }))
      assert.deepEqual([bytes.format.chosen, bytes.ordering.chosen], ['bytes', 'none'])
      assert.match(bytes.ordering.reason, /^no ordering was requested/)
      assert.match(large.ordering.reason, /^implied by the type/)
    })
  })

  it('covers at-most-once, local and unrouted messages', async () => {
    await withMesh({ nodes: 1, disks: true }, async (mesh) => {
      const [node] = mesh.nodes
      const sender = await node!.agent('sender', { receive: () => {} })
      const local = node!.explain(await sender.send('sender', { TEXT }, { delivery: 'at-most-once' }))
      assert.deepEqual(
        [local.transport.chosen, local.format.chosen, local.guarantee.chosen, local.guarantee.reason],
        ['local', 'none', 'at-most-once', 'the message asks for it']
      )
      const waiting = node!.explain(await sender.send('nobody', 1, { durable: true }))
      assert.deepEqual([waiting.sent?.status, waiting.transport.chosen, waiting.member], ['stored', 'none', undefined])
    })
  })

  it('says why a real-time message used a stream', async () => {
    const security = { policy: [{ type: 'pay.*', sign: true }] }
    await withMesh({ nodes: [{ security }, {}], datagrams: true, disks: true }, async (mesh) => {
      const [near, far] = mesh.nodes
      await far!.agent('worker', { receive: () => {} })
      const sender = await near!.agent('sender')
      const send = async (options: SendOptions) => {
        const receipt = await sender.send('worker', 1, { latency: 'realtime', ...options })
        await mesh.advance(500)
        const { transport } = near!.explain(await receipt.settled)
        return [transport.chosen, transport.runnersUp[0]!.reason]
      }
      while ((await send({}))[0] !== 'datagram');
      const numbered = ['memory', 'duplicate detection requires a stream']
      assert.deepEqual(await send({ durable: true }), numbered)
      assert.deepEqual(await send({ duplicateDetection: true }), numbered)
      const sealed = ['memory', 'end-to-end protection requires a secure link']
      assert.deepEqual(await send({ encrypt: true }), sealed)
      assert.deepEqual(await send({ type: 'pay.bill' }), sealed)
    })
  })

  it('reports the transport and reasons at the time of sending', async () => {
    await withMesh({ nodes: 2, latency: [20, 25], transports: ['tcp', 'quic'] }, async (mesh) => {
      const [near, far] = mesh.nodes
      await far!.agent('worker', { receive: () => {} })
      const sender = await near!.agent('sender')
      const talk = async () => {
        let receipt = await sender.send('worker', 1)
        for (let i = 0; i < 60; i++) {
          await mesh.advance(250)
          receipt = await sender.send('worker', 1)
        }
        return receipt
      }
      const first = await sender.send('worker', 1)
      mesh.detour('quic', 0.3)
      const second = await talk()
      mesh.detour('quic', 5)
      const third = await talk()
      const transports = [first, second, third].map((receipt) => near!.explain(receipt).transport)
      assert.deepEqual(
        transports.map(({ chosen }) => chosen),
        ['tcp', 'quic', 'tcp']
      )
      assert.deepEqual([second.transport, third.transport], ['quic', 'tcp'])
      assert.match(transports[1]!.reason, /\(1\d\.\d\d ms round trip\)/)
      assert.match(transports[1]!.runnersUp[0]!.reason, /^4\d\.\d\d ms/)
      await mesh.advance(600_000)
      assert.deepEqual(near!.explain(second).transport, transports[1], 'whenever it is asked')
      const now = near!.explain(await sender.send('worker', 1)).transport
      assert.deepEqual([now.chosen, now.reason], ['tcp', 'used the existing connection'])
    })
  })

  it('finds requests by the correlation id of their reply', async () => {
    await withMesh({ nodes: 2 }, async (mesh) => {
      const [near, far] = mesh.nodes
      const handle = { run: () => 'done' }
      await far!.agent('worker', { handle })
      const sender = await near!.agent('sender', { handle })
      for (const [name, node, transport] of [
        ['worker', far!, 'memory'],
        ['sender', near!, 'local']
      ] as const) {
        const reply = await sender.request(name, { TEXT }, { type: 'run', priority: 'high' })
        const told = near!.explain({ id: reply.routing!.correlation! })
        assert.deepEqual([told.pattern.chosen, told.sent?.status], ['request-response', 'sent'])
        const asked = near!.explain({ type: 'run', data: { TEXT }, routing: { pattern: 'request-response' } }, name)
        for (const { ordering, guarantee } of [told, asked]) {
          assert.deepEqual([ordering.chosen, guarantee.chosen], ['none', 'at-least-once'])
          assert.match(`${ordering.reason}, ${guarantee.reason}`, /requests are not ordered, .* the caller retries/)
        }
        assert.deepEqual([told.member?.peer, told.transport.chosen], [String(node.peerId), transport])
        assert.deepEqual([told.lane.chosen, told.compression.chosen], ['control', node === far ? 'zstd' : 'none'])
      }
    })
  })

  it('reports the original route of a publication after subscribers change', async () => {
    await withMesh({ nodes: 2 }, async (mesh) => {
      const [near, far] = mesh.nodes
      const sender = await near!.agent('sender')
      const before = await sender.publish('news.today', { TEXT })
      const reader = await far!.agent('reader')
      await reader.subscribe('news.*').ready
      const after = await sender.publish('news.today', new Uint8Array(10), { waitFor: { subscribers: 1 } })
      const [first, second] = [near!.explain(before), near!.explain({ id: after.id })]
      assert.deepEqual([first.sent?.id, first.sent?.status, second.sent?.status], [before.id, 'sent', 'delivered'])
      assert.deepEqual([first.route.chosen, first.transport.chosen], ['local', 'local'])
      assert.match(first.route.reason, /^0 subscriptions known then; now direct: over the link/)
      assert.match(first.compression.reason, /^\d{5} bytes became \d+$/)
      assert.deepEqual(
        [second.route.chosen, second.transport.chosen, second.format.chosen],
        ['direct', 'memory', 'bytes']
      )
      assert.equal(second.publication?.topic, 'news.today')
      const sealed = await sender.publish('news.today', { TEXT }, { encrypt: true })
      assert.deepEqual(
        [near!.explain(sealed).format.chosen, near!.explain(sealed).compression.chosen],
        ['messagepack', 'gzip']
      )
    })
  })

  it('forgets old messages', async () => {
    await withMesh({ nodes: 1 }, async (mesh) => {
      const [node] = mesh.nodes
      const sender = await node!.agent('sender', { receive: () => {} })
      const { id } = await sender.send('sender', 0)
      await Promise.all(Array.from({ length: 1_024 }, () => sender.send('sender', 1)))
      assert.throws(() => node!.explain({ id }), { code: 'ERR_NO_SUCH_MESSAGE' })
    })
  })
})
