import assert from 'node:assert/strict'
import { DEFAULT_LIMITS, type PubSubLimits } from '../../src/pubsub/common/limits.ts'
import type { Publication, WayName } from '../../src/pubsub/common/publication.ts'
import type { SubscribeOptions } from '../../src/pubsub/common/types.ts'
import { collect, createTestMesh, message } from './mesh.ts'

const AT_MOST_ONCE = { delivery: 'at-most-once' } as const
/** The ways of a replicated publication, which is not logged. */
const ways: WayName[] = ['direct', 'local']
const RELIABLE = { delivery: 'at-least-once' } as const

/** A mesh of two nodes. The first is the publisher, with its components exposed. */
async function createPair(limits: Partial<PubSubLimits> = {}) {
  const mesh = await createTestMesh(2, { limits })
  const { pubsub } = mesh.nodes[0]!
  const { time } = mesh.world
  const subscribe = async (where: 'here' | 'there', pattern: string, options: SubscribeOptions = {}) => {
    const subscription = mesh.nodes[where === 'here' ? 0 : 1]!.pubsub.subscribe(pattern, options)
    await time.run(subscription.ready, 10_000)
    return subscription
  }
  const { publisher, routes } = pubsub.context
  const submit = (data: string, fields: Partial<Publication> = {}) =>
    publisher.submit(Object.assign(publisher.encode(message('orders', data)), fields), undefined, { timeout: 0 })
  const waysOf = (topic: string) => routes.of(topic).legs.map(({ sender }) => sender.name)
  return { time, pubsub, subscribe, submit, waysOf, [Symbol.asyncDispose]: mesh.stop }
}

describe('the route of a topic', () => {
  it('names only the ways that have subscribers, and follows their changes', async () => {
    await using pair = await createPair()
    const { time, subscribe, waysOf } = pair
    const kinds: [WayName, 'here' | 'there', SubscribeOptions][] = [
      ['direct', 'there', AT_MOST_ONCE],
      ['push', 'there', RELIABLE],
      ['local', 'here', AT_MOST_ONCE],
      ['local-cursors', 'here', RELIABLE]
    ]
    for (const [way, where, options] of kinds) {
      assert.deepEqual(waysOf('orders'), ['log'])
      const subscription = await subscribe(where, 'orders', options)
      assert.deepEqual([waysOf('orders'), waysOf('alerts')], [['log', way], ['log']])
      await subscription.close()
      await time.advance(1_000)
    }
    await subscribe('there', 'orders', { queue: 'billing' })
    assert.deepEqual([waysOf('orders'), waysOf('alerts')], [['log', 'queue', 'local-cursors'], ['log']])
  })

  it('can be restricted to some ways for one publication', async () => {
    await using pair = await createPair()
    const { time, pubsub, subscribe, submit } = pair
    const seen = {
      local: collect(await subscribe('here', 'orders', AT_MOST_ONCE)),
      direct: collect(await subscribe('there', 'orders', AT_MOST_ONCE)),
      reliableLocal: collect(await subscribe('here', 'orders', RELIABLE)),
      reliable: collect(await subscribe('there', 'orders', RELIABLE)),
      billing: collect(await subscribe('there', 'orders', { queue: 'billing' }))
    }
    const restricted = await submit('restricted', { ways })
    await submit('plain')
    await time.advance(1_000)
    const { local, remote, groups, sequence } = restricted
    assert.deepEqual({ local, remote, groups, sequence }, { local: 1, remote: 1, groups: 0, sequence: 0 })
    assert.equal(pubsub.stats().retained, 1)
    assert.deepEqual(
      Object.fromEntries(Object.entries(seen).map(([name, messages]) => [name, messages.map(({ data }) => data)])),
      {
        local: ['restricted', 'plain'],
        direct: ['restricted', 'plain'],
        reliableLocal: ['plain'],
        reliable: ['plain'],
        billing: ['plain']
      }
    )
  })

  it('is not blocked by the full backlog of a queue group if it bypasses the log', async () => {
    const { log } = DEFAULT_LIMITS
    await using pair = await createPair({ log: { ...log, retention: { ...log.retention, messages: 1 } } })
    await pair.subscribe('there', 'orders', { queue: 'audit', ...RELIABLE })
    await pair.submit('first')
    assert.throws(() => pair.submit('second'), { code: 'ERR_BACKPRESSURE' })
    assert.equal((await pair.submit('third', { ways })).groups, 0)
  })
})
