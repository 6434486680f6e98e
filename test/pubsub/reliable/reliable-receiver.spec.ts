import assert from 'node:assert/strict'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { encodeNumbered } from '../../../protocols/publish-subscribe/codec.ts'
import type { Link } from '../../../src/links/types.ts'
import { SteadyClock } from '../../../src/pubsub/common/steady-clock.ts'
import { ReliableReceiver, type ReliableReceiverComponents } from '../../../src/pubsub/reliable/reliable-receiver.ts'
import { LocalSubscriptions } from '../../../src/pubsub/subscription/local-subscriptions.ts'
import type { ReliableSubscription } from '../../../src/pubsub/subscription/reliable-subscription.ts'
import { VirtualTime } from '../../../src/testing/time.ts'

describe('the at-least-once receiver', () => {
  it('does not retain closed links or their connections', async () => {
    const time = new VirtualTime()
    const receiver = new ReliableReceiver({
      clock: time.clock(),
      steady: new SteadyClock(time.clock()),
      local: new LocalSubscriptions<ReliableSubscription>(1),
      limits: { publishers: 10 },
      view: { incarnationOf: () => 1 },
      createReplica: () => undefined,
      pressure: { on: () => false },
      arrivals: { holds: () => false }
    } as unknown as ReliableReceiverComponents)
    const place = { log: 1, began: 0, before: 0, last: 0, interest: 0, numbers: new Uint8Array(0) }
    const told = encodeNumbered({
      epoch: 1,
      stream: 1,
      lowest: 1,
      number: 0,
      token: 0,
      batch: new Uint8Array(0),
      ...place
    })
    const heard = () => {
      const link = { peer: 'shop', closed: false, send: () => true } as unknown as Link
      receiver.frame(link, told)
      receiver.closed(link)
      return new WeakRef(link)
    }
    const link = heard()
    await time.advance(1)
    await new Promise(setImmediate)
    setFlagsFromString('--expose-gc')
    runInNewContext('gc')()
    // While a flag differs, V8 rejects the compile cache for the worker's remaining files.
    setFlagsFromString('--no-expose-gc')
    assert.equal(link.deref(), undefined)
  })
})
