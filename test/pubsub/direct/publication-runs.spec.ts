import assert from 'node:assert/strict'
import { DeliveryPath, DestinationKind } from '../../../protocols/causality/constants.ts'
import { BatchWriter, isSameStamp, readBatch, SAME_STAMP } from '../../../protocols/publish-subscribe/codec.ts'
import { MAX_BATCH_MESSAGES } from '../../../protocols/publish-subscribe/constants.ts'
import type { HeadTable } from '../../../protocols/publish-subscribe/head-slots.ts'
import type { CausalDriver } from '../../../src/causality/driver.ts'
import type { OrderedMessage } from '../../../src/causality/ordered-message.ts'
import type { Links } from '../../../src/links/types.ts'
import { Publication } from '../../../src/pubsub/common/publication.ts'
import { PublisherLinks } from '../../../src/pubsub/common/publisher-links.ts'
import { emptyStats } from '../../../src/pubsub/common/stats.ts'
import type { Route } from '../../../src/pubsub/core/route.ts'
import { DirectWay } from '../../../src/pubsub/direct/direct-way.ts'
import { PublicationDispatcher } from '../../../src/pubsub/subscription/publication-dispatcher.ts'
import type { WayContext } from '../../../src/pubsub/way.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { meshOf } from '../../kit/mesh.ts'
import { until } from '../../kit/until.ts'

/** Epoch 5, number 1, no dependencies. */
const STAMP = Uint8Array.of(DestinationKind.topic, 1, 5)
const MESSAGE = { head: undefined, rest: Uint8Array.of(1) }

describe('runs of publications', () => {
  /** Publishes to one peer. Returns each batch as `S` for a stamp and `=` for a shared one. */
  function send(messages: [topic: string, version: number][]): string[] {
    const batches: string[] = []
    const heads: HeadTable = []
    const to = () => ({
      writable: true,
      progress: { mark: () => ({}) },
      sendCompact: (_kind: number, start: Uint8Array, body: Uint8Array) => {
        let marks = ''
        readBatch(
          Buffer.concat([start, body]),
          (_topic, _bytes, stamp) => (marks += isSameStamp(stamp) ? '=' : 'S'),
          heads
        )
        batches.push(marks)
      }
    })
    const links = new PublisherLinks({ to } as unknown as Links, systemClock, 1_000, {
      isAbsent: () => false,
      writable: () => {},
      dropped: assert.fail
    })
    const targets = { peers: ['0'] }
    links.ready(targets.peers)
    const publisher = new DirectWay({ outbound: links, stats: emptyStats() } as WayContext)
    const route = { linked: targets, subscribers: 1 } as Route
    for (const [topic, version] of messages) {
      const publication = new Publication(topic, MESSAGE, true)
      if (publisher.extendRun(route, publication, version)) continue
      publication.stamp = STAMP
      publisher.add(route, publication)
      publisher.beginRun(route, publication, version)
    }
    publisher.flush()
    return batches
  }
  const times = (count: number, topic: string, version: number) => new Array(count).fill([topic, version])

  it('end when the topic or the causal history changes, or the batch is full', () => {
    assert.deepEqual(send([...times(3, 'a', 1), ...times(2, 'b', 1), ...times(2, 'b', 2)]), ['S==S=S='])
    assert.deepEqual(send(times(MAX_BATCH_MESSAGES + 2, 'a', 1)), ['S'.padEnd(MAX_BATCH_MESSAGES, '='), 'S='])
  })

  function receive(messages: [topic: string, stamp: Uint8Array][]) {
    const writer = new BatchWriter()
    for (const [i, [topic, stamp]] of messages.entries()) writer.add(topic, Uint8Array.of(i, i), stamp)
    const held: { run: OrderedMessage; bytes: number }[] = []
    const arrivePublication = (_stamp: unknown, _source: unknown, run: OrderedMessage, bytes: number) => {
      run.wait(false)
      held.push({ run, bytes })
    }
    const delivered: number[] = []
    const audience = {
      matching: () => [1],
      deliver: (_p: string, _t: string, bytes: Uint8Array) => delivered.push(bytes[0]!),
      deliverRun: (_p: string, _t: string, run: readonly Uint8Array[]) => delivered.push(...run.map(([id]) => id!))
    }
    const mayDeliver = (_peer: string, _topic: string, bytes: Uint8Array) => bytes[0] !== 1
    const dispatcher = new PublicationDispatcher({ arrivePublication } as unknown as CausalDriver, emptyStats(), {
      mayDeliver
    })
    const batch = writer.finish()
    dispatcher.batch(DeliveryPath.link, 'shop', batch, audience)
    batch.fill(0xff)
    return { held, delivered }
  }

  it('are held as a whole, without the messages that the rules refuse', () => {
    const { held, delivered } = receive([STAMP, SAME_STAMP, SAME_STAMP, STAMP].map((stamp) => ['a', stamp]))
    assert.deepEqual([held.map(({ bytes }) => bytes), delivered], [[4, 2], []])
    held[0]!.run.deliver(undefined)
    assert.deepEqual(delivered, [0, 2])
  })

  it('are malformed without a stamp of the same topic', () => {
    const before: [string, Uint8Array][][] = [[], [['b', STAMP]], [['a', new Uint8Array(0)]]]
    for (const messages of before)
      assert.throws(() => receive([...messages, ['a', SAME_STAMP]]), { code: 'ERR_MALFORMED' })
  })

  for (const delivery of ['at-most-once', 'at-least-once'] as const) {
    it(`reach an ${delivery} subscription completely and in order, between direct messages`, async () => {
      await using mesh = await meshOf({}, {})
      const heard: number[] = []
      const hear = ({ data }: { data: number }) => void heard.push(data)
      const subscription = (await mesh.nodes[1]!.agent('reader', { receive: hear })).subscribe('numbers', { delivery })
      await subscription.ready
      void (async () => {
        for await (const message of subscription) hear(message)
      })()
      const writer = await mesh.nodes[0]!.agent('writer')
      for (let i = 0; i < 20_000; i++) {
        if (i % 5_000 === 4_000) await writer.send('reader', i, { delivery: 'at-most-once', ordering: 'causal' })
        else await writer.publish('numbers', i)
      }
      await until('the last message', () => heard.at(-1) === 19_999)
      assert.equal(
        heard.findIndex((number, i) => number !== i),
        -1
      )
    })
  }
})
