import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { MeshError } from '../../../protocols/errors.ts'
import { PageStore } from '../../../src/consensus/paged/page-store.ts'
import { JobReplica } from '../../../src/jobs/replica/job-replica.ts'
import { JobState } from '../../../src/jobs/replica/job-state.ts'
import { collect, jobsMesh, REPLICATED } from '../kit.ts'
import { bothWays, HOUR, waitsMesh } from './kit.ts'

const MIB = 2 ** 20
const ALL = { steps: true, data: true }
const dataOf = (record) => record.unread?.map(({ data }) => data)

/** A job without a worker, which therefore takes no notification. */
async function idleJob(options?: Parameters<typeof jobsMesh>[0]) {
  const kit = await jobsMesh({ voters: 1, workers: 0, ...options })
  await kit.front.send('worker', null, { ...REPLICATED, id: 'job' })
  return {
    ...kit,
    notify: (data?: unknown) => kit.jobs.notify('worker', 'job', 'message', data),
    get: async (options: object = { steps: true }) => (await kit.jobs.get('worker', 'job', options))!
  }
}

describe('unread notifications', () => {
  afterEach(() => mock.reset())

  const cancel = (kit) => kit.cancel()
  const rival = (onKey) => (kit) => kit.front.send('worker', null, { ...REPLICATED, id: 'next', key: 'k', onKey })
  const fail = () => assert.fail('broken')
  const ENDINGS = {
    succeeds: { state: 'succeeded' },
    fails: { state: 'failed', last: fail },
    'fails and is undone': { state: 'failed', last: fail, undo() {} },
    'is cancelled': { state: 'cancelled', end: cancel },
    'is cancelled and undone': { state: 'cancelled', end: cancel, undo() {} },
    expires: { state: 'failed', options: { type: 'unhandled', ttl: 5_000 } },
    'is replaced': { state: 'cancelled', options: { delay: HOUR }, end: rival('replace') },
    'is restarted': { state: 'cancelled', end: rival('restart') }
  }
  for (const [ending, { state, options, last, undo, end }] of Object.entries(ENDINGS)) {
    it(`are in the record of a job that ${ending}`, async () => {
      await using kit = await waitsMesh()
      const handler = async (ctx) => {
        await ctx.step('begin', () => 1, { undo })
        await ctx.step('summarise', () => kit.mesh.sleep(3_000))
        last?.()
      }
      await kit.start(handler, { key: 'k', maxRetries: 0, ...options })
      await kit.mesh.advance(1_000)
      const before = Math.floor(kit.mesh.now)
      assert.equal(await kit.notify('message', { text: 'one more' }, { id: 'm1' }), 'stored')
      assert.equal(await kit.notify('stop'), 'stored')
      await end?.(kit)
      await kit.mesh.advance(20_000)
      const record = await kit.record()
      const [first, second] = record.unread!
      assert.deepEqual([record.state, record.unreadNotifications], [state, 2])
      assert.deepEqual(record.unread, [
        { id: 'm1', name: 'message', storedAt: first!.storedAt, bytes: 15, data: { text: 'one more' } },
        { id: second!.id, name: 'stop', storedAt: second!.storedAt, bytes: 0 }
      ])
      assert.ok(first!.storedAt >= before && second!.storedAt < record.finishedAt! + 1)
      const events = kit.eventsOf('job-notifications-unread').map((event) => [event.id, event.count, event.state])
      assert.deepEqual(events, [['job', 2, state]])
      assert.equal((await kit.jobs.get('worker', 'next', ALL))?.unread, undefined)
    })
  }

  it('are in the record of a child that is cancelled with its parent', async () => {
    await using kit = await waitsMesh()
    await kit.start((_, { child }) => child('slow', { ms: HOUR }))
    await kit.until(() => kit.calls.length > 0)
    const { id } = (await kit.children())[0]!
    await kit.jobs.notify('service', id, 'message', 'late')
    await kit.cancel()
    await kit.mesh.advance(1_000)
    assert.deepEqual(dataOf(await kit.jobs.get('service', id, ALL)), ['late'])
    assert.partialDeepStrictEqual(kit.eventsOf('job-notifications-unread'), [{ id, state: 'cancelled' }])
  })

  const REPEATS = {
    'retry()': (kit) => kit.jobs.retry('worker', 'job'),
    discardSteps: (kit) => kit.jobs.retry('worker', 'job', { discardSteps: true }),
    rerun: (kit) => kit.front.send('worker', null, { ...REPLICATED, id: 'job', rerun: true })
  }
  for (const [name, repeat] of Object.entries(REPEATS)) {
    bothWays(`go to the waits that follow ${name}`, async (way) => {
      await using kit = await waitsMesh({}, 'receive', way)
      await kit.start((ctx) => ctx.waitFor('other'))
      for (const data of [1, 2]) await kit.notify('message', data)
      await kit.parked()
      await kit.cancel()
      assert.deepEqual(dataOf(await kit.record()), [1, 2])
      await kit.deploy(async (ctx) => (await ctx.waitFor(['other', 'message'])).data)
      await repeat(kit)
      assert.equal(await kit.result(), 1)
      assert.deepEqual(dataOf(await kit.record()), [2])
    })
  }

  it('are returned only with steps, and go with the record', async () => {
    await using kit = await idleJob()
    assert.equal('unread' in (await kit.get()), false)
    await kit.notify('early')
    assert.deepEqual(dataOf(await kit.get()), ['early'])
    for (const record of [await kit.get({}), await kit.get({ data: true }), ...(await collect(kit.jobs.list()))])
      assert.deepEqual([record.unreadNotifications, 'unread' in record], [1, false])
    await kit.jobs.cancel('worker', 'job')
    await kit.jobs.purge({})
    await kit.front.send('worker', null, { ...REPLICATED, id: 'job' })
    assert.equal('unread' in (await kit.get()), false)
  })

  it('survive a snapshot, a change of leader and a restart of all voters', async () => {
    const started = mock.method(JobReplica.prototype, 'started').mock
    const restore = mock.method(JobState.prototype, 'restore').mock
    await using kit = await idleJob({ voters: 3 })
    const { mesh } = kit
    for (const data of ['a', 'b']) await kit.notify(data)
    await kit.jobs.cancel('worker', 'job')
    const { unread } = await kit.get()
    assert.deepEqual(dataOf({ unread }), ['a', 'b'])
    await mesh.advance(1_000)
    for (const call of started.calls) void call.arguments[0].snapshot(0)
    await mesh.advance(1_000)
    const leader = await kit.leader()
    mesh.crash(leader)
    assert.deepEqual((await kit.get({ steps: true, timeout: 60_000 })).unread, unread)
    for (const voter of [0, 1, 2]) if (voter !== leader) mesh.crash(voter)
    restore.resetCalls()
    for (const voter of [0, 1, 2]) await mesh.restart(voter)
    assert.deepEqual((await kit.get({ steps: true, timeout: 60_000 })).unread, unread)
    assert.ok(restore.callCount() > 0, 'no voter has used its snapshot')
    assert.equal(kit.events.filter(({ kind }) => kind === 'job-notifications-unread').length, 1)
  })

  it('survive the compaction of the pages around them [slow]', async () => {
    await using kit = await idleJob()
    const { mesh, front, jobs } = kit
    for (let i = 0; i < 96; i++) {
      await front.send('other', new Uint8Array(MIB), REPLICATED)
      if (i % 32 === 0) await kit.notify(i)
      if (i === 64) await jobs.cancel('worker', 'job')
    }
    await jobs.cancelAll({ agent: 'other' })
    await jobs.purge({ agent: 'other' })
    for (let i = 0; i < 64; i++) {
      await front.send('other', new Uint8Array(MIB), REPLICATED)
      await jobs.cancelAll({ agent: 'other' })
      await jobs.purge({ agent: 'other' })
    }
    await mesh.advance(60_000)
    const stored = [...mesh.snapshot(0).values()].reduce((sum, bytes) => sum + bytes.length, 0)
    assert.ok(stored < 96 * MIB, `the voter still has ${stored} bytes`)
    mesh.crash(0)
    await mesh.restart(0)
    assert.deepEqual(dataOf(await kit.get({ steps: true, timeout: 60_000 })), [0, 32, 64])
  })

  it('have 4 MiB of their data with steps, and all of it with data [slow]', async () => {
    await using kit = await idleJob()
    const sent = Array.from({ length: 1_000 }, (_, i) => new Uint8Array(i < 15 ? MIB : 8).fill(i))
    for (const data of sent) assert.equal(await kit.notify(data), 'stored')
    await assert.rejects(kit.notify(), { code: 'ERR_QUEUE_FULL' })
    await kit.jobs.cancel('worker', 'job')
    const read = mock.method(PageStore.prototype, 'read').mock
    await kit.get({ data: true })
    await collect(kit.jobs.list())
    assert.ok(read.callCount() < 10, `${read.callCount()} pages were read without steps`)
    const { unread } = await kit.get()
    assert.deepEqual(
      unread!.map(({ bytes, truncated, data }) => [bytes, truncated ?? data]),
      sent.map((data, i) => [data.length, i >= 4 || data])
    )
    assert.deepEqual(dataOf(await kit.get(ALL)), sent)
  })

  it("share the reader's limit for decoded data [slow]", async () => {
    await using kit = await idleJob({ limits: { decodedBytes: 16 * MIB } })
    const costly = Array.from({ length: 150_000 }, () => ({}))
    for (const data of [costly, costly, 'small']) await kit.notify(data)
    assert.deepEqual(
      (await kit.get(ALL)).unread!.map(({ truncated, data }) => truncated ?? data.length),
      [costly.length, true, 5]
    )
  })

  it('leave out one whose page cannot be read', async () => {
    await using kit = await idleJob()
    for (const data of ['a', 'b', 'c']) await kit.notify(data)
    const { read } = PageStore.prototype
    mock.method(PageStore.prototype, 'read', async function (page) {
      const command = await read.call(this, page)
      const isDamaged = command.items.some(({ kind, data }) => kind === 'notified' && data.includes(0x62))
      return isDamaged ? Promise.reject(new MeshError('ERR_STORAGE', 'The page is damaged.')) : command
    })
    const record = await kit.get()
    assert.deepEqual([record.unreadNotifications, dataOf(record)], [3, ['a', 'c']])
  })
})
