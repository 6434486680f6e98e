import assert from 'node:assert/strict'
import type { Agent } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'

const [CLOUD, OFFICE, LAPTOP, SPARE] = [0, 1, 2, 3]

describe('calls that a node makes as it wakes', () => {
  let mesh: Mesh
  let caller: Agent
  afterEach(() => {
    for (const i of mesh.nodes.keys()) mesh.crash(i)
    return mesh.stop()
  })

  const host = (i: number, name: string): Promise<Agent> =>
    mesh.nodes[i]!.agent(name, { receive: () => {}, handle: { where: () => i } })
  const sendToAll = async (name: string): Promise<number> => (await caller.send(name, 0, { to: 'all' })).length
  const gather = async (name: string): Promise<unknown[]> => {
    const results = await Array.fromAsync(caller.gather(name, 0, { type: 'where' }))
    return results.map(({ reply, error }) => error?.code ?? reply!.data).sort()
  }

  async function start(sleeper: number): Promise<void> {
    mesh = await createMesh({ nodes: [CLOUD, OFFICE, LAPTOP, SPARE].map(() => ({ logger: false })) })
    await mesh.run(mesh.nodes[SPARE]!.stop())
    const other = sleeper === CLOUD ? LAPTOP : CLOUD
    for (const name of ['kept', 'spread']) await host(other, name)
    await host(OFFICE, 'kept')
    caller = await mesh.nodes[sleeper]!.agent('caller')
    await mesh.advance(5_000)
    assert.equal(await mesh.run(sendToAll('kept')), 2)
    await mesh.advance(1_000)
  }

  /** Makes the calls before the node has run a timer or read a frame. */
  function wake<T>(i: number, calls: () => Promise<T>): Promise<T> {
    mesh.resume(i)
    return mesh.run(calls())
  }

  async function timed(call: () => Promise<unknown>): Promise<number> {
    const began = mesh.now
    await call()
    return mesh.now - began
  }

  for (const [who, sleeper, other] of [
    ['a laptop', LAPTOP, CLOUD],
    ['the seed', CLOUD, LAPTOP]
  ] as const) {
    for (const [before, after] of [
      [0, 6_000],
      [12_000, 3_000],
      [12_000, 90_000]
    ] as const) {
      for (const next of [OFFICE, SPARE]) {
        const identity = next === OFFICE ? 'the same identity' : 'another identity'
        it(`see a deployment with ${identity} after ${who} has slept for ${before + after} ms`, async () => {
          await start(sleeper)
          mesh.pause(sleeper)
          await mesh.advance(before)
          await mesh.run(mesh.nodes[OFFICE]!.stop())
          await mesh.restart(next)
          for (const name of ['kept', 'spread']) await host(next, name)
          const added = await host(next, 'added')
          const heard: unknown[] = []
          added.subscribe('news', ({ data }) => void heard.push(data))
          mesh.nodes[next]!.gossip.map('flags').set('dark', true)
          await mesh.advance(after)

          const results = await wake(sleeper, async () => {
            const flags = mesh.nodes[sleeper]!.gossip.map('flags')
            return Promise.all([
              sendToAll('kept'),
              sendToAll('spread'),
              gather('kept'),
              caller.request('added', 0, { type: 'where' }).then(({ data }) => data),
              caller.publish('news', 'plain').then(({ subscribers }) => subscribers),
              caller
                .publish('news', 'acknowledged', { delivery: 'at-least-once' })
                .then(({ subscribers }) => subscribers),
              flags.ready.then(() => flags.get('dark'))
            ])
          })
          assert.deepEqual(results, [2, 2, [next, other].sort(), next, 1, 1, true])
          await mesh.advance(1_000)
          assert.deepEqual(heard, ['plain', 'acknowledged'])
        })
      }
    }
  }

  it('fail on a node that cannot reach its mesh, except those to its own agents', async () => {
    await start(LAPTOP)
    await host(LAPTOP, 'spread')
    mesh.pause(LAPTOP)
    mesh.partition([LAPTOP], [CLOUD, OFFICE])
    await mesh.advance(20_000)
    const own = { name: 'spread', peer: String(mesh.nodes[LAPTOP]!.peerId) }
    await wake(LAPTOP, () =>
      Promise.all([
        assert.rejects(sendToAll('spread'), { code: 'ERR_NOT_JOINED' }),
        assert.rejects(caller.request('unknown', 0), { code: 'ERR_NOT_JOINED' }),
        timed(() => caller.request(own, 0, { type: 'where' })).then((ms) => assert.ok(ms < 100, `${ms} ms`))
      ])
    )
    mesh.heal()
    await mesh.advance(10_000)
    assert.equal(await mesh.run(sendToAll('spread')), 2)
  })

  it('proceed after a bounded wait on a seed whose peers have gone', async () => {
    await start(CLOUD)
    await host(CLOUD, 'own')
    mesh.pause(CLOUD)
    for (const i of [OFFICE, LAPTOP]) mesh.crash(i, { silent: true })
    await mesh.advance(20_000)
    assert.equal(await wake(CLOUD, () => sendToAll('own')), 1)
  })

  it('reach the former peers of a seed that has slept through its wait for them', async () => {
    mesh = await createMesh({ nodes: [{ logger: false }, { logger: false }], disks: true })
    await mesh.advance(15_000)
    for (const i of [CLOUD, OFFICE]) mesh.crash(i)
    await mesh.restart(CLOUD)
    caller = await host(CLOUD, 'kept')
    mesh.pause(CLOUD)
    await mesh.restart(OFFICE)
    await host(OFFICE, 'kept')
    await mesh.advance(20_000)
    assert.equal(await wake(CLOUD, () => sendToAll('kept')), 2)
  })

  it('do not wait on a seed that had no peers', async () => {
    mesh = await createMesh({ nodes: [{ logger: false }] })
    caller = await host(CLOUD, 'own')
    mesh.pause(CLOUD)
    await mesh.advance(20_000)
    assert.ok((await wake(CLOUD, () => timed(() => sendToAll('own')))) < 100)
  })

  it('succeed on a busy node, however long its event loop lags', async () => {
    await start(LAPTOP)
    for (const lag of [1_000, 3_000, 4_500, 5_000, 5_500, 8_000, 8_000]) {
      mesh.pause(LAPTOP)
      await mesh.advance(lag)
      const calls = (): Promise<unknown> => Promise.all([sendToAll('kept'), caller.publish('unheard', 0)])
      const ms = await wake(LAPTOP, () => timed(calls))
      assert.ok(ms < 2_000, `${ms} ms after a lag of ${lag} ms`)
    }
  })

  it('succeed when all nodes have stalled together', async () => {
    await start(LAPTOP)
    for (const i of [CLOUD, OFFICE, LAPTOP]) mesh.pause(i)
    await mesh.advance(20_000)
    for (const i of [CLOUD, OFFICE]) mesh.resume(i)
    assert.ok((await wake(LAPTOP, () => timed(() => sendToAll('kept')))) < 2_000)
  })
})
