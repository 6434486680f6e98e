import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import type { DeadLetterHeader } from '../../../src/delivery/sender/dead-letters/dead-letter-record.ts'
import type { MeshError, Message, Node } from '../../../src/index.ts'
import { LetterIndex } from '../../../src/pubsub/replicated/leader/letter-index.ts'
import { REPLICATED, range, SHARED, sorted, topicsMesh } from './kit.ts'

const lettersOf = (node: Node, query = {}) => Array.fromAsync(node.deadLetters.list(query))
const dataOf = async (node: Node, query = {}) => (await lettersOf(node, query)).map(({ data }) => data)

/** The node after the publisher has a member that fails the publications in `bad`. */
async function start({ voters = 3, limits = {}, ...rest }: Parameters<typeof topicsMesh>[0] = {}) {
  const kit = await topicsMesh({ voters, limits: { maxRetries: 0, ...limits }, ...rest })
  const bad = new Set<unknown>()
  const done: unknown[] = []
  const work = ({ data }: Message): void => {
    assert.ok(!bad.has(data))
    done.push(data)
  }
  const member = await kit.subscribe(voters + 1, SHARED, work)
  /** A good publication goes first, so that the pool never counts as failing. */
  const fail = async (values: readonly unknown[], topic = 'orders.eu'): Promise<void> => {
    for (const value of values) {
      const before = kit.kinds('dead-letter').length
      bad.add(value)
      await kit.publish(['good', value], topic)
      await kit.until(() => kit.kinds('dead-letter').length > before)
    }
    await kit.mesh.advance(100)
  }
  const finished = (): unknown[] => done.filter((data) => data !== 'good')
  return { ...kit, member, bad, work, fail, finished, client: kit.mesh.nodes[voters]! }
}

describe('dead letters of replicated publications', () => {
  it('outlast their leader and the retention, and are replayed once and only for their group', async () => {
    await using kit = await start({ limits: { topicRetention: 2_000 } })
    const { mesh, client } = kit
    const others = [await kit.subscribe(4, { ...SHARED, queue: 'others' }), await kit.subscribe(4, { from: 'now' })]
    await kit.fail([1, 2])
    await mesh.advance(4_000)
    mesh.crash(await kit.leader())
    const [first, second] = await lettersOf(client)
    assert.deepEqual(
      [first!.id, first!.data, first!.code, first!.queue],
      [kit.kinds('queue-poisoned')[0]!.id, 1, 'ERR_MAX_RETRIES', { name: 'workers', topic: 'orders.eu' }]
    )
    assert.deepEqual([await dataOf(client, { id: second!.id }), await dataOf(client, { agent: 'others' })], [[2], []])
    kit.bad.clear()
    const replays = await Promise.allSettled([3, 4].map((i) => mesh.nodes[i]!.deadLetters.replay(first!.id)))
    assert.deepEqual(replays.map((one) => (one.status === 'rejected' ? one.reason.code : 'stored')).sort(), [
      'ERR_NO_SUCH_LETTER',
      'stored'
    ])
    await client.deadLetters.drop(second!.id)
    await assert.rejects(client.deadLetters.drop(second!.id), { code: 'ERR_NO_SUCH_LETTER' })
    await mesh.advance(2_000)
    assert.deepEqual([kit.finished(), await dataOf(client)], [[1], []])
    for (const { got } of others) assert.equal(got.length, 4)
  })

  it('stay while their group has no position', async () => {
    await using kit = await start({ voters: 1 })
    await kit.fail([1])
    await kit.member.subscription.unsubscribe()
    const [{ id }] = await lettersOf(kit.client)
    await assert.rejects(kit.client.deadLetters.replay(id), { code: 'ERR_NO_RESPONDERS' })
    const { got } = await kit.subscribe(2, { ...SHARED, from: 'now' })
    await kit.client.deadLetters.replay(id)
    await kit.until(() => got.length === 1)
  })

  it("are missing from a list without a leader, which says so and has the node's own", async () => {
    await using kit = await start()
    const { mesh, client, shop } = kit
    await kit.fail([1])
    kit.bad.add(2)
    const [{ id }] = await lettersOf(client)
    await shop.publish('orders.eu', 2, { id })
    await kit.until(() => kit.kinds('dead-letter').length === 2)
    const both = await lettersOf(client)
    assert.deepEqual(await Promise.all(both.map((letter) => dataOf(client, { id: letter.id }))), [[2], [1]])
    for (const i of [0, 1, 2]) mesh.crash(i)
    const errors: MeshError[] = []
    assert.deepEqual(await dataOf(client, { onIncomplete: (error: MeshError) => errors.push(error) }), [2])
    await mesh.advance(10)
    assert.deepEqual(
      [errors.map(({ code }) => code), kit.kinds('dead-letters-incomplete').length],
      [['ERR_NO_QUORUM'], 1]
    )
    await assert.rejects(client.deadLetters.drop(both[1]!.id), { code: 'ERR_NO_QUORUM' })
    await client.deadLetters.drop(id)
  })

  it('are evicted from the group that has the most, with an event', async () => {
    await using kit = await start({ voters: 1, limits: { deadLetters: 3 } })
    await kit.subscribe(2, { ...SHARED, queue: 'refunds' }, kit.work, 'refunds')
    await kit.fail([0], 'refunds')
    await kit.fail([1, 2, 3])
    assert.deepEqual(await dataOf(kit.client), [0, 2, 3])
    assert.deepEqual(
      kit.kinds('dead-letter-dropped').map(({ id }) => id),
      [kit.kinds('dead-letter')[1]!.id]
    )
  })

  it("take a small share of the voters' disks, and are not replayed while their topic fills those", async () => {
    await using kit = await start()
    const { mesh, client } = kit
    for (const i of [0, 1, 2]) mesh.disk(i).capacity = 2 ** 21
    await mesh.advance(1_500)
    await kit.fail(range(0, 6).map(() => randomBytes(34_000).toString('hex')))
    const letters = await lettersOf(client)
    assert.deepEqual([letters.length, kit.kinds('dead-letter-dropped').length], [3, 3])
    await client.positions.declare({ queue: 'idle', pattern: 'orders.eu' })
    const fill = async (): Promise<never> => {
      for (;;) await kit.publish([randomBytes(30_000)])
    }
    await assert.rejects(fill, { code: 'ERR_QUEUE_FULL' })
    await assert.rejects(client.deadLetters.replay(letters[0]!.id), { code: 'ERR_QUEUE_FULL', message: /disks/ })
  })

  it('are evicted by size from the group that has the most bytes', () => {
    const index = new LetterIndex({ letters: 10, bytes: 100 })
    const add = (agent: string, size: number): string[] => {
      index.add({ ...index.next('id', 0), agent, pattern: '>' } as DeadLetterHeader, size)
      return index.evict().map(({ id }) => id)
    }
    assert.deepEqual([add('a', 10), add('a', 10), add('b', 40), add('b', 40), add('a', 10)], [[], [], [], [], ['id#3']])
  })

  it('are listed in pages if they are large', async () => {
    await using kit = await start({ voters: 1 })
    const values = range(0, 3).map(
      (n) =>
        Buffer.from(crypto.getRandomValues(new Uint8Array(60_000)))
          .toString('hex')
          .repeat(6) + n
    )
    await kit.fail(values)
    assert.ok((await dataOf(kit.client)).join() === values.join())
  })

  it("are hidden from a peer that may not subscribe to their group's pattern", async () => {
    await using kit = await start({ others: 2 })
    await kit.fail([1])
    const [{ id }] = await lettersOf(kit.client)
    const outsider = kit.mesh.nodes[5]!
    const insiders = [3, 4].map((i) => String(kit.mesh.nodes[i]!.peerId))
    for (const voter of kit.mesh.nodes.slice(0, 3))
      voter.authority.use([
        ...kit.mesh.nodes
          .slice(0, 3)
          .map(
            ({ peerId }) => ({ effect: 'allow', action: 'vote', from: String(peerId), to: 'control-plane' }) as const
          ),
        ...insiders.map((from) => ({ effect: 'allow', action: 'subscribe', from, to: 'orders.>' }) as const),
        { effect: 'allow', action: 'subscribe', from: String(outsider.peerId), to: 'refunds.>' }
      ])
    assert.deepEqual(await dataOf(outsider, { onIncomplete: assert.ifError }), [])
    for (const action of ['replay', 'drop'] as const)
      await assert.rejects(outsider.deadLetters[action](id), { code: 'ERR_NO_SUCH_LETTER' })
    for (const node of kit.mesh.nodes.slice(0, 4)) assert.deepEqual(await dataOf(node), [1])
  })

  it('appear once to an observer, which replays them', async () => {
    await using kit = await start()
    await kit.fail([1])
    await using observer = await kit.client.observe()
    await kit.mesh.advance(3_000)
    const { letters, total, unreachable } = await observer.deadLetters.list()
    const counted = kit.mesh.nodes.map((node) => node.metrics().find(({ name }) => name === 'phoenix_dead_letters')!)
    assert.deepEqual([letters.length, total, unreachable], [1, 1, []])
    assert.deepEqual(sorted(counted.map(({ values }) => values[0]!.value)), [0, 0, 0, 0, 1])
    kit.bad.clear()
    await observer.deadLetters.replay(letters[0]!.peer, letters[0]!.id)
    await kit.until(() => kit.finished().length === 1)
  })
})

describe('replicated publications that every filter rejects', () => {
  const even = { ...SHARED, filter: ({ data }: Message) => data % 2 === 0 }
  const odd = { ...SHARED, filter: ({ data }: Message) => data % 2 === 1 }
  const backlogOf = (node: Node) =>
    node.metrics().find(({ name }) => name === 'phoenix_queue_backlog_messages')!.values[0]!.value

  it('wait for a restarting member across a change of leader, and block no others', async () => {
    await using kit = await topicsMesh({ others: 2 })
    const stays = await kit.subscribe(4, even)
    await (await kit.subscribe(4, odd)).subscription.close()
    await kit.publish(range(0, 2_400))
    await kit.until(() => stays.got.length === 1_200)
    kit.mesh.crash(await kit.leader())
    await kit.publish([2_400])
    await kit.until(() => stays.got.length === 1_201)
    await kit.mesh.advance(1_000)
    const { got } = await kit.subscribe(5, odd)
    await kit.until(() => got.length >= 1_200)
    assert.deepEqual(sorted([...got, ...stays.got]), range(0, 2_401))
  })

  it('wait for the member that failed them', async () => {
    await using kit = await topicsMesh()
    await kit.subscribe(4, even)
    const first = await kit.subscribe(4, odd, () => {
      queueMicrotask(() => void first.subscription.close())
      assert.fail('broken')
    })
    await kit.publish([1])
    await kit.mesh.advance(3_000)
    const { got } = await kit.subscribe(4, odd)
    await kit.until(() => got.length === 1)
    assert.deepEqual(kit.kinds('dead-letter'), [])
  })

  it('are finished at once if no member has left', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    await kit.subscribe(2, even)
    await kit.publish([1])
    await kit.mesh.advance(1_000)
    assert.deepEqual([backlogOf(kit.mesh.nodes[await kit.leader()]!), kit.kinds('queue-dropped')], [0, []])
  })

  it('are dropped with an event after ten minutes, although members keep leaving [slow]', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    const { errors } = await kit.subscribe(2, even)
    const restart = async () => (await kit.subscribe(2, even)).subscription.close()
    await restart()
    await kit.shop.publish('orders.eu', 1, REPLICATED)
    await kit.mesh.advance(590_000)
    await restart()
    await kit.mesh.advance(1_000)
    assert.deepEqual(kit.kinds('queue-dropped'), [])
    await kit.mesh.advance(11_000)
    const drops = kit.kinds('queue-dropped').map(({ reason, messages }) => [reason, messages])
    assert.deepEqual([drops, errors, backlogOf(kit.mesh.nodes[await kit.leader()]!)], [[['filtered', 1]], [], 0])
  })
})
