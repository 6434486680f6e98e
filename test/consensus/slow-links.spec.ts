import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import type { Context, KeyValueGroup, MeshError } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { leaderOf, openGroups } from './fixtures.ts'

/** 256 kbit/s, in bytes per second. */
const SLOW = 32_000
const VALUE = new Uint8Array(randomBytes(400_000))
const VALUE_MS = (1_000 * VALUE.length) / SLOW

describe('consensus on slow links', () => {
  let mesh: Mesh
  let groups: KeyValueGroup[]
  let leader: KeyValueGroup
  let client: KeyValueGroup
  afterEach(() => mesh.stop())

  async function start(options: Partial<Parameters<typeof createMesh>[0]> = {}): Promise<void> {
    mesh = await createMesh({ nodes: 4, ...options })
    groups = await openGroups(mesh, 3)
    leader = groups[await leaderOf(mesh, groups)]!
    client = groups[3]!
    await client.propose('ready', true)
  }

  async function within<T>(ms: number, call: Promise<T>): Promise<T> {
    const begun = mesh.now
    const result = await call
    assert.ok(mesh.now - begun <= ms, `${mesh.now - begun} ms instead of ${ms}`)
    return result
  }

  it('carries a large write, read and watch of a slow client once, beside locks and small reads', async () => {
    await start()
    mesh.setLink(3, { bandwidth: SLOW, latency: [20, 20] })
    const written = within(1.2 * VALUE_MS, client.propose('large', VALUE))
    const lock = await within(1_000, client.lock('migrate', { ttl: 3_000 }))
    await mesh.sleep(1_000)
    assert.equal(await within(1_000, client.read('ready')), true)
    const { index } = await written
    assert.deepEqual(await within(1.2 * VALUE_MS, client.read('large')), VALUE)
    const changes = client.watch({ from: index })
    assert.deepEqual((await within(1.2 * VALUE_MS, changes.next())).value.value, VALUE)
    await changes.return?.()
    assert.equal(lock.lost.aborted, false)
  })

  for (const latency of [20, 300]) {
    it(`repeats large writes only to the leader after a router restart, at ${latency} ms of latency`, async () => {
      await start()
      mesh.setLink(3, { bandwidth: SLOW, latency: [latency, latency] })
      await mesh.advance(5_000)
      const writes = Promise.all([VALUE, VALUE, 'last'].map((value) => client.propose('key', value)))
      await mesh.advance(5_000)
      mesh.forgetConnections(3)
      await within(2.9 * VALUE_MS, writes)
      assert.equal(await client.read('key'), 'last')
    })
  }

  it('follows a new leader in order while more writes wait than its link can queue', async () => {
    await start()
    mesh.setLink(3, { bandwidth: 8 * SLOW, latency: [20, 20] })
    const writes = Promise.all(Array.from({ length: 26 }, () => client.propose('key', VALUE)))
    await mesh.advance(2_000)
    await leader.transferLeadership(mesh.nodes[(groups.indexOf(leader) + 1) % 3]!.peerId)
    const indexes = (await within((2 * 26 * VALUE_MS) / 8, writes)).map(({ index }) => index)
    assert.deepEqual(
      indexes,
      indexes.toSorted((a, b) => a - b)
    )
  })

  it('keeps the order of writes when a former leader refuses a small one ahead of a large one', async () => {
    await start()
    mesh.setLink(3, { bandwidth: SLOW, latency: [20, 20] })
    await leader.transferLeadership(mesh.nodes[(groups.indexOf(leader) + 1) % 3]!.peerId)
    const earlier = Promise.all(['first', VALUE].map((value) => client.propose('key', value)))
    await mesh.advance(2_000)
    await Promise.all([earlier, client.propose('key', 'last')])
    assert.ok((await client.read('key')) === 'last')
  })

  it('does not send a large write to a former leader', async () => {
    await start()
    mesh.setLink(3, { bandwidth: SLOW, latency: [20, 20] })
    await leader.transferLeadership(mesh.nodes[(groups.indexOf(leader) + 1) % 3]!.peerId)
    await mesh.advance(2_000)
    await within(1.2 * VALUE_MS, client.propose('large', VALUE))
  })

  it('keeps its leader and its locks while a slow, distant quorum commits', async () => {
    await start({ bandwidth: SLOW, latency: [300, 300] })
    const { term } = leader.status()
    const lock = await client.lock('migrate', { ttl: 6_000 })
    // The small writes fill the session's window.
    const writes = [VALUE, ...Array(1_024).keys()].map((value) => client.propose('key', value))
    await within(2.6 * VALUE_MS, Promise.all(writes))
    await mesh.advance(3_000)
    assert.deepEqual([lock.lost.aborted, leader.status().term, await client.read('key')], [false, term, 1_023])
  })

  it('passes on a lock that was renewed outside the log only after its holder has lost it', async () => {
    await start({ bandwidth: SLOW })
    const lock = await client.lock('migrate', { ttl: 3_000 })
    await leader.propose('large', VALUE)
    assert.equal(lock.lost.aborted, false)
    mesh.partition([0, 1, 2], [3])
    await leader.lock('migrate')
    assert.equal(lock.lost.aborted, true)
  })

  it('lets a new leader honour a renewal that its predecessor kept outside the log', async () => {
    await start({ bandwidth: SLOW })
    const lock = await client.lock('migrate', { ttl: 6_000 })
    leader.propose('large', VALUE).catch(() => {})
    await mesh.advance(9_000)
    assert.equal(lock.lost.aborted, false)
    const survivor = groups.slice(0, 3).find((group) => group !== leader)!
    mesh.crash(groups.indexOf(leader))
    mesh.partition([0, 1, 2], [3])
    await survivor.lock('migrate', { timeout: 30_000 })
    assert.equal(lock.lost.aborted, true)
  })

  it("keeps a caller's timeout as a hard limit, and reports the bytes sent", async () => {
    await start({ bandwidth: SLOW })
    const isPartial = ({ code, message }: MeshError): boolean =>
      code === 'ERR_NO_QUORUM' && /with \d{5} of 400\d{3} bytes sent/.test(message)
    await within(2_010, assert.rejects(client.propose('large', VALUE, { timeout: 2_000 }), isPartial))
  })

  it('gives up a large write without a quorum', async () => {
    await start({ bandwidth: 4 * SLOW })
    mesh.partition([0], [1], [2])
    await within(VALUE_MS + 5_000, assert.rejects(client.propose('large', VALUE), { code: 'ERR_NO_QUORUM' }))
  })

  it('adds a voter whose first append takes longer than the default timeout', async () => {
    await start()
    await leader.propose('large', VALUE)
    mesh.setLink(3, { bandwidth: SLOW })
    await within(1.2 * VALUE_MS, client.changeVoters(mesh.nodes.map(({ peerId }) => peerId)))
  })

  it('commits the large state of an exactly-once handler after one run', async () => {
    mesh = await createMesh({ nodes: 4, controlPlane: { voters: [0, 1, 2] }, bandwidth: SLOW, latency: [300, 300] })
    await leaderOf(mesh, await Promise.all(mesh.nodes.map((node) => node.consensus('control-plane'))))
    let runs = 0
    const receive = async (_: unknown, ctx: Context): Promise<void> => {
      runs++
      await ctx.commit([{ type: 'put', key: 'large', value: VALUE }])
    }
    const ledger = await mesh.nodes[3]!.agent('ledger', { coordinated: true, receive })
    await ledger.state.get('large')
    const sender = await mesh.nodes[3]!.agent('sender')
    await sender.send('ledger', 1, { delivery: 'exactly-once' })
    assert.deepEqual([await ledger.state.get('large'), runs], [VALUE, 1])
  })

  it('holds a gap in a total order open while its message arrives', async () => {
    await start()
    const numbers: number[] = []
    await mesh.nodes[0]!.agent('worker', {
      receive: ({ extensions }) => void numbers.push(Number(extensions?.['sequence']))
    })
    const [near, far] = await Promise.all([mesh.nodes[1]!.agent('near'), mesh.nodes[3]!.agent('far')])
    mesh.setLink(3, { bandwidth: SLOW })
    const large = far.send('worker', VALUE, { ordering: 'total', group: client })
    await mesh.sleep(1_000)
    await Promise.all([large, near.send('worker', 0, { ordering: 'total', group: groups[1] })])
    assert.deepEqual(numbers, [1, 2])
  })
})
