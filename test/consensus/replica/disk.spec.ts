import assert from 'node:assert/strict'
import { Kind } from '../../../protocols/raft/constants.ts'
import type { Followed } from '../../../src/consensus/replica/types.ts'
import type { Store } from '../../../src/storage/types.ts'
import { Cluster, type Host } from './group.ts'

const numbered = (count: number, from = 0): string[] => Array.from({ length: count }, (_, i) => `line ${from + i}`)
const bytes = (line: string): Uint8Array => Buffer.from(line)

async function keysOf(store: Store, prefix: string): Promise<string[]> {
  const keys: string[] = []
  for await (const [key] of store.entries(prefix)) keys.push(key)
  return keys
}

/** A host whose disk is modified between runs. */
async function tampered(
  change: (store: Store, keys: string[]) => Promise<void>,
  setting = {}
): Promise<Promise<unknown>> {
  const cluster = await Cluster.of(1, { disks: {}, ...setting })
  for (const line of numbered(8)) await cluster.propose(line)
  cluster.crash(0)
  const { store } = await cluster.boot(0)
  await cluster.run(keysOf(store, 'raft/orders/w/').then((keys) => change(store, keys)))
  cluster.crash(0)
  await cluster.boot(0)
  return cluster.open(0).finally(() => cluster[Symbol.asyncDispose]())
}

const lost = { group: 'orders', key: 'dataDir' }

async function all(store: Store): Promise<Map<string, Uint8Array>> {
  const found = new Map<string, Uint8Array>()
  for await (const [key, value] of store.entries('')) found.set(key, value)
  return found
}

/** Replaces a host's store. */
async function swap(cluster: Cluster, { store }: Host, copy: Map<string, Uint8Array>): Promise<void> {
  const present = await cluster.run(all(store))
  const keys = new Set([...present.keys(), ...copy.keys()])
  await cluster.run(store.write([...keys].map((key) => ({ key, value: copy.get(key) }))))
}

describe('a replica and its disk', () => {
  for (let seed = 1; seed <= 8; seed++) {
    it(`keeps all acknowledged data after a torn write (seed ${seed})`, async () => {
      await using cluster = await Cluster.of(3, { seed, disks: { syncLatency: [1, 30] } })
      const leader = await cluster.leader()
      const told: string[] = []
      for (const line of numbered(60)) {
        leader.replica.propose(bytes(line)).then(
          () => told.push(line),
          () => {}
        )
        await cluster.world.time.advance(2)
      }
      for (const i of [0, 1, 2]) cluster.crash(i)
      for (const i of [0, 1, 2]) await cluster.restart(i)
      await cluster.propose('after')
      const [{ ledger }] = cluster.hosts as [Host]
      await cluster.until('it applies again', () => ledger.lines.includes('after'))
      assert.ok(told.length > 0)
      assert.deepEqual(ledger.lines.slice(0, told.length), told)
      await cluster.agree(ledger.lines.length)
    })
  }

  it('replies only after earlier writes are on disk', async () => {
    await using cluster = await Cluster.of(2, { disks: {} })
    const leader = await cluster.leader()
    const i = cluster.hosts.findIndex((host) => host !== leader)
    await cluster.propose('before')
    await cluster.world.time.advance(500)
    cluster.disk(i).conditions.syncLatency = [600, 600]
    cluster.frames.length = 0
    const { commit } = leader.replica.status()
    const committed = leader.replica.propose(bytes('slow'))
    await cluster.world.time.advance(400)
    const answers = new Set<number>([Kind.appendReply, Kind.heartbeatReplies])
    const answered = (): number =>
      cluster.frames.filter(({ to, kind }) => to === leader.peer && answers.has(kind)).length
    // Heartbeat replies also wait for the write, because they confirm the term.
    assert.equal(answered(), 0)
    assert.equal(leader.replica.status().commit, commit)
    await cluster.run(committed)
    assert.ok(answered() > 0)
  })

  it("sends a leader's entries before its own write, but applies them after it", async () => {
    await using cluster = await Cluster.of(3, { disks: {} })
    const leader = await cluster.leader()
    await cluster.propose('before')
    cluster.disk(cluster.indexOf(leader)).conditions.syncLatency = [600, 600]
    const { commit } = leader.replica.status()
    const committed = leader.replica.propose(bytes('slow'))
    await cluster.world.time.advance(300)
    assert.equal(leader.replica.status().commit, commit + 1)
    assert.deepEqual(leader.ledger.lines, ['before'])
    await cluster.run(committed)
    assert.deepEqual(leader.ledger.lines, ['before', 'slow'])
  })

  for (const who of ['leader', 'follower'] as const) {
    it(`leaves the group while a ${who}'s disk fails, and rejoins by itself`, async () => {
      await using cluster = await Cluster.of(3, { disks: {} })
      await cluster.propose(...numbered(3))
      const leader = await cluster.leader()
      const victim = who === 'leader' ? leader : cluster.hosts.find((host) => host !== leader)!
      const i = cluster.indexOf(victim)
      let changed = false
      victim.replica.onChange(() => {
        changed = true
      })
      cluster.disk(i).conditions.syncFailure = 1
      const proposed = leader.replica.propose(bytes('whose fate is open')).catch(({ code }) => code)
      await cluster.until('it has ended', () => victim.replica.ended !== undefined)
      if (who === 'leader') assert.equal(await cluster.run(proposed), 'ERR_PROPOSAL_LOST')
      assert.deepEqual(
        victim.events.map((event) => [event.kind, 'code' in event && event.code]),
        [['consensus-failed', 'ERR_STORAGE']]
      )
      assert.equal(victim.role, 'follower')
      await cluster.until('the caller gets the error', () => changed)
      await assert.rejects(victim.replica.propose(bytes('x')), { code: 'ERR_NOT_LEADER' })
      await cluster.propose('they continue')
      await cluster.world.time.advance(5_000)
      assert.equal(victim.events.length, 1, 'failed retries are not reported')
      cluster.disk(i).conditions.syncFailure = 0
      await cluster.until('it has caught up', () => victim.ledger.lines.includes('they continue'))
      assert.deepEqual([victim.replica.ended, victim.events.at(-1)!.kind], [undefined, 'consensus-recovery'])
      await cluster.world.time.advance(1_000)
      await cluster.restart(i)
      assert.deepEqual(cluster.hosts[i]!.ledger.lines, victim.ledger.lines, 'the retried log has no gap')
    })
  }

  it('retries the snapshot of a leader on a full disk [slow]', async () => {
    await using cluster = await Cluster.of(3, { disks: {}, options: { trailingEntries: 0 } })
    const leader = await cluster.leader()
    const i = cluster.hosts.findIndex((host) => host !== leader)
    cluster.crash(i)
    await cluster.propose(...[...'abcd'].map((letter) => letter.repeat(700_000)))
    await cluster.run(leader.replica.snapshot())
    const replica = await cluster.restart(i)
    cluster.disk(i).conditions.capacity = 1_500_000
    await cluster.until('the disk is full', () => replica.ended !== undefined)
    cluster.disk(i).conditions.capacity = Infinity
    await cluster.agree(4)
    await cluster.restart(i)
    assert.equal(cluster.hosts[i]!.ledger.lines.length, 4)
  })

  it('keeps committing when only its own snapshot does not fit', async () => {
    await using cluster = await Cluster.of(1, { disks: {} })
    await cluster.propose(...[...'abcd'].map((letter) => letter.repeat(700_000)))
    const { replica, store } = await cluster.leader()
    const disk = cluster.disk(0)
    disk.conditions.capacity = [...disk.files().values()].reduce((sum, size) => sum + size, 1_500_000)
    await assert.rejects(cluster.run(replica.snapshot()), { code: 'ERR_STORAGE' })
    await cluster.propose('small')
    assert.deepEqual([replica.ended, await keysOf(store, 'raft/orders/s/')], [undefined, []])
  })

  it('refuses to start with a missing record', async () => {
    const without = (at: number) => tampered((store, keys) => store.write([{ key: keys.at(at)!, value: undefined }]))
    await assert.rejects(without(0), { code: 'ERR_CORRUPT' })
    await assert.rejects(without(3), { code: 'ERR_CORRUPT' })
    await assert.rejects(without(-2), { code: 'ERR_CORRUPT' })
    const base = tampered((store) => store.write([{ key: 'raft/orders/b', value: undefined }]))
    await assert.rejects(base, { code: 'ERR_CORRUPT' })
  })

  it('refuses to start with an unreadable or newer record', async () => {
    const cut = tampered(async (store, keys) => {
      const value = (await store.get(keys[3]!))!
      await store.write([{ key: keys[3]!, value: value.subarray(0, -1) }])
    })
    await assert.rejects(cut, { code: 'ERR_CORRUPT' })
    const later = tampered((store, keys) => store.write([{ key: keys[3]!, value: Uint8Array.of(2, 0, 0, 0) }]))
    await assert.rejects(later, { code: 'ERR_CORRUPT' })
    const twice = tampered(async (store, keys) => {
      await store.write([{ key: keys[3]!, value: (await store.get(keys.at(-1)!))! }])
    })
    await assert.rejects(twice, { code: 'ERR_CORRUPT' })
  })

  it('refuses to start if the marked last record is missing', async () => {
    await using cluster = await Cluster.of(3, { disks: {} })
    await cluster.propose(...numbered(3))
    await cluster.world.time.advance(3_000)
    // The next write to the store flushes it.
    await cluster.run(cluster.hosts[0]!.store.write([{ key: 'other', value: Uint8Array.of(1) }]))
    cluster.crash(0)
    const { store } = await cluster.boot(0)
    const last = (await keysOf(store, 'raft/orders/w/')).at(-1)!
    await cluster.run(store.write([{ key: last, value: undefined }]))
    await assert.rejects(cluster.open(0), { code: 'ERR_CORRUPT' })
  })

  it('refuses every start after its store is lost', async () => {
    await using cluster = await Cluster.of(3, { disks: {} })
    await cluster.propose(...numbered(3))
    await cluster.agree(3)
    cluster.crash(0)
    await swap(cluster, await cluster.boot(0), new Map())
    await assert.rejects(cluster.open(0), { code: 'ERR_CORRUPT', details: { ...lost, stored: 0, marked: 1 } })
    cluster.crash(0)
    await cluster.boot(0)
    await assert.rejects(cluster.open(0), { code: 'ERR_CORRUPT', details: { ...lost, stored: 0, marked: 1 } })
    await cluster.open(0, 'another')
    await cluster.propose('the others continue')
  })

  it('refuses to start with an older copy of its store', async () => {
    await using cluster = await Cluster.of(3, { disks: {} })
    await cluster.propose(...numbered(3))
    await cluster.agree(3)
    cluster.crash(0)
    const copy = await all((await cluster.boot(0)).store)
    await cluster.open(0)
    await cluster.propose('after')
    await cluster.agree(4)
    cluster.crash(0)
    await swap(cluster, await cluster.boot(0), copy)
    await assert.rejects(cluster.open(0), { code: 'ERR_CORRUPT', details: { ...lost, stored: 1, marked: 2 } })
  })

  it('catches up after losing entries that it had acknowledged', async () => {
    await using cluster = await Cluster.of(3, { disks: {} })
    const leader = await cluster.leader()
    const i = cluster.hosts.findIndex((host) => host !== leader)
    await cluster.propose(...numbered(3))
    await cluster.agree(3)
    cluster.crash(i)
    const host = await cluster.boot(i)
    // A rollback of the whole folder cannot be detected locally.
    const keys = await keysOf(host.store, 'raft/orders/w/')
    await cluster.run(host.store.write([...keys.slice(1), 'raft/orders/e'].map((key) => ({ key, value: undefined }))))
    const replica = await cluster.open(i)
    await cluster.until('it notices', () => replica.recovery === 'restored')
    await cluster.until('it votes again', () => replica.recovery === undefined)
    assert.deepEqual([host.ledger.lines, replica.ended, leader.role], [numbered(3), undefined, 'leader'])
  })

  it('refuses to start if an installed snapshot is missing', async () => {
    await using cluster = await Cluster.of(3, { disks: {}, options: { trailingEntries: 0 } })
    const leader = await cluster.leader()
    const i = cluster.hosts.findIndex((host) => host !== leader)
    await cluster.agree(0)
    cluster.crash(i)
    for (const line of numbered(10)) await cluster.propose(line)
    await cluster.run(leader.replica.snapshot())
    const { store } = await cluster.boot(i)
    const before = (await store.get('raft/orders/b'))!
    await cluster.open(i)
    await cluster.agree(10)
    await cluster.propose('after')
    await cluster.agree(11)
    cluster.crash(i)
    // Restore the previous contents, as if the write had never happened.
    const { store: again } = await cluster.boot(i)
    const keys = await keysOf(again, 'raft/orders/w/')
    await cluster.run(again.write([{ key: 'raft/orders/b', value: before }]))
    assert.ok(keys.length > 0)
    await assert.rejects(cluster.open(i), { code: 'ERR_CORRUPT' })
  })

  it('refuses to start if synced data is damaged', async () => {
    await using cluster = await Cluster.of(3, { disks: {} })
    for (const line of numbered(12)) await cluster.propose(line)
    cluster.crash(0)
    const [[path, size]] = [...cluster.disk(0).files()].filter(([name]) => !name.includes('/')) as [[string, number]]
    cluster.disk(0).damage(path, Math.floor(size / 2), 16)
    await assert.rejects(cluster.boot(0), { code: 'ERR_CORRUPT' })
    cluster.crash(0)
    // The other two still form a majority.
    await cluster.propose('after')
  })

  it('replaces records with a snapshot and starts from it', async () => {
    await using cluster = await Cluster.of(3, { disks: {} })
    for (const line of numbered(10)) await cluster.propose(line)
    await cluster.agree(10)
    const [host] = cluster.hosts as [Host]
    const before = await keysOf(host.store, 'raft/orders/w/')
    const meta = await cluster.run(host.replica.snapshot())
    assert.equal(meta.index, host.replica.status().applied)
    assert.deepEqual(meta.configuration.voters, cluster.voters)
    const after = await keysOf(host.store, 'raft/orders/w/')
    assert.ok(after.length < before.length)
    assert.equal((await keysOf(host.store, 'raft/orders/s/')).length, 1)
    assert.deepEqual(await cluster.run(host.replica.snapshot()), meta)
    await cluster.propose('after')
    await cluster.agree(11)
    const again = await cluster.run(host.replica.snapshot())
    assert.equal((await keysOf(host.store, 'raft/orders/s/')).length, 1)
    await cluster.restart(0)
    const { ledger, replica } = cluster.hosts[0]!
    assert.deepEqual(ledger.lines, [...numbered(10), 'after'])
    const told: Followed[] = []
    replica.follow(1, (followed) => told.push(followed))
    await cluster.propose('last')
    await cluster.until('it has told both', () => told.length === 2)
    const [first, second] = told as [Followed & { snapshot: Uint8Array }, Followed & { applied: { body: unknown }[] }]
    assert.equal(first.index, again.index)
    assert.deepEqual(JSON.parse(Buffer.from(first.snapshot).toString()), [...numbered(10), 'after'])
    assert.deepEqual(
      second.applied.map(({ body }) => body),
      ['last']
    )
  })

  it('splits a large snapshot and detects a missing part', async () => {
    await using cluster = await Cluster.of(1, { disks: {} })
    for (const letter of 'abc') await cluster.propose(letter.repeat(700_000))
    await cluster.run(cluster.hosts[0]!.replica.snapshot())
    const parts = await keysOf(cluster.hosts[0]!.store, 'raft/orders/s/')
    assert.equal(parts.length, 3)
    await cluster.restart(0)
    assert.deepEqual(
      cluster.hosts[0]!.ledger.lines.map(({ length }) => length),
      [700_000, 700_000, 700_000]
    )
    cluster.crash(0)
    const { store } = await cluster.boot(0)
    await cluster.run(store.write([{ key: parts[1]!, value: undefined }]))
    await assert.rejects(cluster.open(0), { code: 'ERR_CORRUPT' })
  })

  for (let seed = 1; seed <= 6; seed++) {
    it(`has either the old or the new snapshot after a crash during the write (seed ${seed})${seed > 2 ? ' [slow]' : ''} [slow]`, async () => {
      await using cluster = await Cluster.of(1, { seed, disks: { syncLatency: [5, 5] } })
      await cluster.propose(...'abcd'.split('').map((letter) => letter.repeat(700_000)))
      await cluster.run(cluster.hosts[0]!.replica.snapshot())
      await cluster.propose('e'.repeat(700_000))
      cluster.hosts[0]!.replica.snapshot().catch(() => {})
      await cluster.world.time.advance(3 + 4 * seed)
      await cluster.restart(0)
      const { ledger, store } = cluster.hosts[0]!
      await cluster.leader()
      await cluster.until('all is applied', () => ledger.lines.length === 5)
      const indices = (await keysOf(store, 'raft/orders/s/')).map((key) => key.split('/')[3])
      assert.equal(new Set(indices).size, 1)
    })
  }

  it('sends a snapshot to a follower that needs compacted entries', async () => {
    const raft = { chunkBytes: 64 }
    await using cluster = await Cluster.of(3, { disks: {}, options: { trailingEntries: 2, raft } })
    await cluster.propose(...numbered(3))
    await cluster.agree(3)
    const leader = await cluster.leader()
    const i = cluster.hosts.findIndex((host) => host !== leader)
    cluster.crash(i)
    // One append stays queued in the link meanwhile.
    for (const line of numbered(30, 3)) await cluster.propose(line)
    await cluster.run(leader.replica.snapshot())
    cluster.frames.length = 0
    await cluster.restart(i)
    const behind = cluster.hosts[i]!
    const told: Followed[] = []
    behind.replica.follow(1, (followed) => told.push(followed))
    assert.deepEqual(await cluster.agree(33), numbered(33))
    const parts = cluster.frames.filter(({ to, kind }) => to === behind.peer && kind === Kind.snapshot)
    assert.ok(parts.length > 2)
    assert.equal((await keysOf(behind.store, 'raft/orders/s/')).length, 1)
    await cluster.propose('after')
    await cluster.agree(34)
    await cluster.restart(i)
    assert.deepEqual(await cluster.agree(34), [...numbered(33), 'after'])
    assert.ok(told.some((one) => 'snapshot' in one))
  })

  it('sends a snapshot only once over a slow link [slow]', async () => {
    await using cluster = await Cluster.of(3, { disks: {}, bandwidth: 1e6, options: { trailingEntries: 0 } })
    const leader = await cluster.leader()
    const i = cluster.hosts.findIndex((host) => host !== leader)
    cluster.crash(i)
    for (let n = 0; n < 20; n++) await cluster.propose(`${n}`.padEnd(100_000))
    await cluster.run(leader.replica.snapshot())
    await cluster.restart(i)
    await cluster.agree(20)
    const { peer } = cluster.hosts[i]!
    const parts = cluster.frames.filter(({ to, kind }) => to === peer && kind === Kind.snapshot)
    // Eight chunks of 256 KiB, which must not be resent at every heartbeat.
    assert.ok(parts.length < 12, `${parts.length} parts`)
  })

  it('waits for a new voter that writes a large snapshot to its disk [slow]', async () => {
    await using cluster = await Cluster.of(4, { disks: {}, voters: 3, options: { trailingEntries: 0 } })
    for (let n = 0; n < 20; n++) await cluster.propose(`${n}`.padEnd(500_000))
    const leader = await cluster.leader()
    await cluster.run(leader.replica.snapshot())
    cluster.disk(3).conditions.syncLatency = [500, 500]
    const voters = cluster.hosts.map(({ peer }) => peer)
    await cluster.run(leader.replica.reconfigure({ voters, learners: [] }))
    assert.equal(cluster.hosts[3]!.ledger.lines.length, 20)
  })

  it("continues when only the leader's disk stalls [slow]", async () => {
    await using cluster = await Cluster.of(3, { disks: {} })
    await cluster.propose('before')
    const leader = await cluster.leader()
    const { conditions } = cluster.disk(cluster.indexOf(leader))
    const { syncLatency } = conditions
    conditions.syncLatency = [30_000, 30_000]
    const lost = assert.rejects(leader.replica.propose(Buffer.from('held up')), { code: 'ERR_PROPOSAL_LOST' })
    const others = cluster.hosts.filter((host) => host !== leader)
    await cluster.until('another leader', () => others.some(({ role }) => role === 'leader'))
    await lost
    const next = others.find(({ role }) => role === 'leader')!
    await cluster.run(next.replica.propose(Buffer.from('after')))
    conditions.syncLatency = syncLatency
    assert.deepEqual(await cluster.agree(3), ['before', 'held up', 'after'])
    assert.equal(next.role, 'leader')
  })

  it('snapshots by entry count and keeps trailing entries', async () => {
    await using cluster = await Cluster.of(3, { disks: {}, options: { snapshotEntries: 10, trailingEntries: 5 } })
    for (const line of numbered(35)) await cluster.propose(line)
    await cluster.agree(35)
    for (const { store } of cluster.hosts) {
      assert.equal((await keysOf(store, 'raft/orders/s/')).length, 1)
      assert.ok((await keysOf(store, 'raft/orders/w/')).length < 35)
    }
    const leader = await cluster.leader()
    const i = cluster.hosts.findIndex((host) => host !== leader)
    cluster.crash(i)
    await cluster.propose('one more')
    await cluster.run(leader.replica.snapshot())
    cluster.frames.length = 0
    await cluster.restart(i)
    await cluster.agree(36)
    assert.equal(cluster.frames.filter(({ kind }) => kind === Kind.snapshot).length, 0)
  })

  it('snapshots by log size', async () => {
    await using cluster = await Cluster.of(1, { disks: {}, options: { snapshotBytes: 2_000 } })
    const { store } = cluster.hosts[0]!
    const snapshots = (): Promise<string[]> => keysOf(store, 'raft/orders/s/')
    await cluster.propose('x'.repeat(1_000))
    assert.equal((await snapshots()).length, 0)
    await cluster.propose('x'.repeat(1_000))
    await cluster.world.time.advance(50)
    const [first] = await snapshots()
    assert.ok(first !== undefined)
    await cluster.propose(...Array.from({ length: 7 }, () => 'x'.repeat(1_000)))
    await cluster.world.time.advance(50)
    // The log is still below four times 2 KB.
    assert.deepEqual(await snapshots(), [first])
    await cluster.propose('x'.repeat(1_000))
    await cluster.world.time.advance(50)
    assert.notDeepEqual(await snapshots(), [first])
  })

  it('continues after failed snapshots and reports each attempt', async () => {
    await using cluster = await Cluster.of(1, { options: { snapshotEntries: 10 } })
    const [host] = cluster.hosts as [Host]
    host.ledger.capture = () => {
      throw new Error('not now')
    }
    for (const line of numbered(25)) await cluster.propose(line)
    await cluster.until('it was due twice', () => host.events.length === 2)
    assert.deepEqual(new Set(host.events.map(({ kind }) => kind)), new Set(['snapshot-failed']))
    await cluster.propose('on')
  })
})
