import assert from 'node:assert/strict'
import { problemOf } from '../../../protocols/http2/problem.ts'
import type { Agent, Node } from '../../../src/index.ts'
import { createMesh, type Mesh } from '../../../src/testing/index.ts'
import { collect } from '../../kit/record.ts'
import { seedTiers } from '../../kit/seed-tiers.ts'

const VOTERS = [0, 1, 2]
const [HOST, STANDBY, CALLER] = [3, 4, 5]
const WHERE = { type: 'where' }

/** The agent "feed" is active on `HOST`. A message's data is the duration of its handler. */
async function fixture(seed: number, hosts = [HOST, STANDBY]) {
  const mesh = await createMesh({ nodes: 6, seed, controlPlane: { voters: VOTERS } })
  /** The node of each start and each end of a message's handler. */
  const runs: number[] = []
  const register = (i: number, node: Node = mesh.nodes[i]!): Promise<Agent> =>
    node.agent('feed', {
      placed: true,
      receive: async ({ data }) => {
        runs.push(i)
        await mesh.sleep(data)
        runs.push(i)
      },
      handle: {
        where: () => i,
        slow: () => mesh.sleep(4_000).then(() => i),
        async *parts() {
          yield i
        }
      }
    })
  for (const i of hosts) await register(i)
  await mesh.nodes[HOST]!.placement.place('feed', mesh.nodes[HOST]!.peerId, { timeout: 20_000 })
  const caller = await mesh.nodes[CALLER]!.agent('caller')
  await mesh.advance(1_000)
  return { mesh, caller, register, runs, [Symbol.asyncDispose]: () => mesh.stop() }
}

/** Makes a call of each kind with default timeouts, and resolves with the nodes that answered the requests. */
async function callEveryWay(caller: Agent): Promise<unknown[]> {
  const [plain, keyed, parts] = await Promise.all([
    caller.request('feed', null, WHERE),
    caller.request('feed', null, { ...WHERE, key: 'k' }),
    collect(caller.stream('feed', null, { type: 'parts' })),
    caller.send('feed', 0),
    caller.send('feed', 0, { key: 'k' }),
    caller.send('feed', 0, { key: 'k' }),
    caller.send('feed', 0, { delivery: 'exactly-once' })
  ])
  return [...new Set([plain, keyed, ...parts].map(({ data }) => data))]
}

const splitVoters = (mesh: Mesh): void => {
  for (const from of VOTERS) for (const to of VOTERS) if (from !== to) mesh.block(from, to)
}
const leaderOf = (mesh: Mesh): number =>
  VOTERS.find((i) => mesh.nodes[i]!.consensusGroups()[0]!.status().role === 'leader')!

async function restartCaller(mesh: Mesh): Promise<Agent> {
  await mesh.nodes[CALLER]!.stop()
  const node = await mesh.restart(CALLER)
  await node.ready({ peers: 3 })
  return node.agent('caller')
}

/** The HTTP status of a call's error, and the whole seconds until it failed. */
async function failureOf(mesh: Mesh, call: Promise<unknown>): Promise<number[]> {
  const { now } = mesh
  const error = await call.then(() => assert.fail('The call succeeded.'), problemOf)
  return [error.status, Math.round((mesh.now - now) / 1_000)]
}

const FAULTS: Record<string, (mesh: Mesh) => Promise<unknown>> = {
  'a stop without a leader': async (mesh) => {
    splitVoters(mesh)
    await mesh.nodes[HOST]!.stop()
    void mesh.sleep(6_000).then(() => mesh.heal())
  },
  'a crash': async (mesh) => mesh.crash(HOST),
  'a crash of the host and the leader': async (mesh) => [leaderOf(mesh), HOST].map((i) => mesh.crash(i)),
  'a move from a dead host': async (mesh) => {
    mesh.crash(HOST)
    void mesh.nodes[0]!.placement.move('feed', mesh.nodes[STANDBY]!.peerId)
  }
}

describe('a placed agent between two hosts', () => {
  for (const { seeds, label } of seedTiers([1, 2, 3, 4], 1)) {
    for (const [name, fault] of Object.entries(FAULTS)) {
      it(`fails no call after ${name} ${label}${name.includes('host') && seeds.length === 1 ? ' [slow]' : ''}`, async () => {
        for (const seed of seeds) {
          await using world = await fixture(seed)
          const { mesh, caller } = world
          await callEveryWay(caller)
          await fault(mesh)
          const rounds = [100, 1_000, 4_000, 8_000].map((ms) => mesh.sleep(ms).then(() => callEveryWay(caller)))
          for (const hosts of await mesh.run(Promise.all(rounds))) assert.deepEqual(hosts, [STANDBY], `seed ${seed}`)
        }
      })
    }

    it(`fails over without the delay after a clean stop ${label}`, async () => {
      for (const seed of seeds) {
        await using world = await fixture(seed)
        const { mesh } = world
        splitVoters(mesh)
        await mesh.advance(2_500)
        await mesh.nodes[HOST]!.stop()
        mesh.heal()
        while (leaderOf(mesh) === undefined) await mesh.advance(50)
        await mesh.advance(2_000)
        assert.equal(mesh.nodes[CALLER]!.agents('feed').length, 1, `seed ${seed}`)
      }
    })
  }

  for (const [command, pauseAt] of [
    ['start', 0],
    ['end', 7_900]
  ] as const) {
    it(`never runs on two nodes if the ${command} of a hand-over commits late`, async () => {
      await using world = await fixture(1)
      const { mesh, caller, runs } = world
      const sends = [8_000, 5_000].map((ms) => caller.send('feed', ms))
      while (runs.length === 0) await mesh.advance(1)
      const stopped = mesh.nodes[HOST]!.stop()
      if (pauseAt > 0) await mesh.advance(pauseAt)
      for (const i of VOTERS) mesh.pause(i)
      await mesh.advance(2_500)
      for (const i of VOTERS) mesh.resume(i)
      while (mesh.nodes[CALLER]!.agents('feed')[0]?.host !== 'node-4') await mesh.advance(50)
      await Promise.all([...sends, caller.send('feed', 0), stopped])
      assert.deepEqual(runs, runs.toSorted())
    })
  }

  it('holds at-most-once messages and calls to all instances, also of a caller that starts in the gap', async () => {
    await using world = await fixture(1)
    const { mesh, runs } = world
    await mesh.nodes[HOST]!.stop({ drain: false })
    const caller = await restartCaller(mesh)
    await assert.rejects(caller.send('feed', 0, { delivery: 'at-most-once', ttl: 100 }), { code: 'ERR_TTL' })
    const [results] = await Promise.all([
      collect(caller.gather('feed', null, WHERE)),
      caller.send('feed', 0, { delivery: 'at-most-once' }),
      caller.send('feed', 0, { to: 'all' })
    ])
    await mesh.advance(100)
    assert.deepEqual([results[0]!.reply?.data, runs.length], [STANDBY, 4])
  })

  it('gives a repeated request its whole default timeout on the next host [slow]', async () => {
    await using world = await fixture(1)
    const { mesh, caller } = world
    await callEveryWay(caller)
    mesh.crash(HOST, { silent: true })
    await mesh.advance(1_000)
    assert.equal((await caller.request('feed', null, { type: 'slow', idempotent: true })).data, STANDBY)
  })

  it('waits for a host that starts after the last one has stopped [slow]', async () => {
    await using world = await fixture(1, [HOST])
    const { mesh, register } = world
    const early = await mesh.nodes[STANDBY]!.agent('early')
    await mesh.nodes[HOST]!.stop()
    const calls = [callEveryWay(early), callEveryWay(await restartCaller(mesh))]
    await mesh.advance(15_000)
    // The caller hears from the voters before it hears from the new host.
    mesh.block(STANDBY, CALLER)
    void mesh.sleep(2_000).then(() => mesh.heal())
    await register(STANDBY)
    assert.deepEqual(await mesh.run(Promise.all(calls)), [[STANDBY], [STANDBY]])
  })

  it('fails as unavailable when the wait ends, and as unknown without a placement [slow]', async () => {
    await using world = await fixture(1, [HOST])
    const { mesh, caller } = world
    const ask = (name: string, options = {}) => failureOf(mesh, caller.request(name, null, { ...WHERE, ...options }))
    await mesh.nodes[HOST]!.stop()
    await mesh.nodes[STANDBY]!.agent('unplaced', { placed: true, handle: { where: () => 0 } })
    assert.deepEqual(await ask('unplaced'), [404, 0])
    assert.deepEqual(await ask('unknown'), [404, 0])
    assert.deepEqual(await ask('feed', { timeout: 1_000 }), [503, 1])
    const waits = [ask('feed'), ask('feed', { timeout: Infinity }), failureOf(mesh, caller.send('feed', 0))]
    assert.deepEqual((await Promise.all(waits)).flat(), [503, 30, 503, 30, 503, 60])
    const waiting = ask('feed')
    await mesh.nodes[0]!.placement.remove('feed')
    assert.deepEqual(await waiting, [404, 0])
  })

  it('ends the wait when the call is aborted or its node stops [slow]', async () => {
    await using world = await fixture(1, [HOST])
    const { mesh, caller } = world
    await mesh.nodes[HOST]!.stop()
    const controller = new AbortController()
    const ends = Promise.allSettled(
      [controller.signal, undefined].map((signal) => caller.request('feed', 0, { signal }))
    )
    await mesh.advance(500)
    controller.abort()
    await mesh.nodes[CALLER]!.stop({ drain: false })
    assert.deepEqual(
      (await ends).map(({ reason }) => reason.code),
      ['ERR_ABORTED', 'ERR_STOPPED']
    )
  })
})
