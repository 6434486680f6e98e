import assert from 'node:assert/strict'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { BatchWriter } from '../../../protocols/publish-subscribe/codec.ts'
import { encodeEntries } from '../../../protocols/publish-subscribe/cursor-codec.ts'
import type { Link } from '../../../src/links/types.ts'
import { DEFAULT_LIMITS } from '../../../src/pubsub/common/limits.ts'
import { InboundLog, type InboundLogComponents } from '../../../src/pubsub/reader/inbound-log.ts'
import { LogFeed, type LogFeedComponents } from '../../../src/pubsub/reader/log-feed.ts'
import type { ReliableSubscription } from '../../../src/pubsub/subscription/reliable-subscription.ts'
import { RunCopier } from '../../../src/pubsub/subscription/run-copier.ts'
import { VirtualTime } from '../../../src/testing/time.ts'

describe('the receiver of a log', () => {
  it('does not retain closed links or their connections', async () => {
    const time = new VirtualTime()
    const feeds = new Map<number, LogFeed>()
    const components = {
      clock: time.clock(),
      limits: DEFAULT_LIMITS,
      view: { learnsLate: () => false },
      compactFrames: { admit() {} },
      copier: new RunCopier(),
      feeds
    } as unknown as InboundLogComponents & LogFeedComponents
    const log = new InboundLog('shop', components)
    components.added = (source) => log.sources.add(source)
    components.answer = (source) => log.answer(source)
    feeds.set(1, new LogFeed(components, 1, { pattern: 'orders' } as ReliableSubscription, undefined, undefined))
    const header = { session: 1, log: 1, isStored: false, isEnding: false, history: [] }
    const batch = new BatchWriter()
    batch.add('orders', Uint8Array.of(1))
    const spans = [{ first: 5, count: 1, time: 0, cursors: [[1, 1] as const] }]
    const heard = async () => {
      const link = { peer: 'shop', closed: false, send: () => true } as unknown as Link
      // The entry does not follow the notice, so the link has an unanswered seek when it closes.
      log.notices(link, { header, notices: [{ id: 1, kind: 'at', after: 2, to: 2, messages: 0 }] })
      log.entries(link, encodeEntries({ header, serial: 1, isLive: true, spans }, batch.finish()))
      await time.advance(1)
      assert.equal([...log.sources][0]!.seek?.link, link)
      log.unlinked(link)
      return new WeakRef(link)
    }
    const link = await heard()
    await new Promise(setImmediate)
    setFlagsFromString('--expose-gc')
    runInNewContext('gc')()
    // While a flag differs, V8 rejects the compile cache for the worker's remaining files.
    setFlagsFromString('--no-expose-gc')
    assert.deepEqual([link.deref(), log.sources.size], [undefined, 1])
  })
})
