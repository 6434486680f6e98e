import assert from 'node:assert/strict'
import type { Agent, MeshError, Node } from '../../src/index.ts'
import { createMesh, type Mesh, type MeshOptions } from '../../src/testing/index.ts'

const ABSENT = 1
const LATE = 3

describe('a node that joins while a host is absent', () => {
  let mesh: Mesh
  let received: unknown[][]
  afterEach(() => mesh.stop())

  const host = (i: number, name = 'cache'): Promise<Agent> =>
    mesh.run(
      mesh.nodes[i]!.agent(name, {
        receive: { drop: ({ data }) => void received[i]!.push(data) },
        handle: { size: () => i }
      })
    )
  const others = (node: number): number[] => [...mesh.nodes.keys()].filter((i) => i !== node)
  const isolate = (node: number): void => mesh.partition([node], others(node))

  /** Nodes 0 and `ABSENT` have an instance. Node `LATE` has stopped. */
  async function start(options: Partial<MeshOptions> = {}): Promise<void> {
    mesh = await createMesh({ nodes: new Array(4).fill({ logger: false }), timeout: 300_000, ...options })
    received = mesh.nodes.map(() => [])
    await mesh.run(mesh.nodes[LATE]!.stop())
    for (const i of [0, ABSENT]) await host(i)
    await mesh.advance(10_000)
  }

  async function cutOff(): Promise<void> {
    isolate(ABSENT)
    await mesh.advance(15_000)
    assert.equal(mesh.nodes[0]!.agents('cache').length, 1)
  }

  const join = async (i = LATE): Promise<Agent> => mesh.run((await mesh.restart(i)).agent('admin'))

  /** Resolves with the number of receipts, or the error code. */
  const sendToAll = (admin: Agent, timeout = 1_000): Promise<number | string> =>
    admin.send('cache', 'all', { type: 'drop', to: 'all', timeout }).then(
      ({ length }) => length,
      (error: MeshError) => error.code
    )
  const outcomeAt = async (admin: Agent): Promise<number | string> => mesh.run(sendToAll(admin))

  for (const how of ['stop', 'crash'])
    it(`learns of the host from a seed that has restarted alone after a ${how}, until the host counts as gone`, async () => {
      await start({ disks: true })
      await mesh.run(mesh.nodes[2]!.stop())
      await cutOff()
      if (how === 'stop') await mesh.run(mesh.nodes[0]!.stop())
      // The seed then restarts without bootstrap peers. The partition hides the host's end from it.
      for (const i of mesh.nodes.keys()) mesh.crash(i)
      await mesh.restart(0)
      await host(0)
      const admin = await join()
      await mesh.run(mesh.nodes[LATE]!.ready())
      assert.equal(await outcomeAt(admin), 'ERR_NO_RESPONDERS')
      await mesh.advance(60_000)
      assert.equal(await outcomeAt(admin), 1)
    })

  it('learns of the host from the only other node, which was alone when it saw the failure', async () => {
    await start()
    assert.equal(await outcomeAt(await host(2)), 3)
    isolate(ABSENT)
    await mesh.run(mesh.nodes[0]!.stop({ drain: false }))
    await mesh.advance(15_000)
    const admin = await join(0)
    await mesh.advance(10_000)
    assert.equal(await outcomeAt(admin), 'ERR_NO_RESPONDERS')
  })

  it('waits for the host in a send to all, a gather and a single send', async () => {
    await start()
    await host(ABSENT, 'only')
    await cutOff()
    const admin = await join()
    const calls = Promise.all([
      sendToAll(admin, 30_000),
      Array.fromAsync(admin.gather('cache', null, { type: 'size' }), ({ reply }) => reply?.data),
      admin.send('only', 'one', { type: 'drop' }).then(({ settled }) => settled.then(() => 'sent'))
    ])
    await mesh.advance(3_000)
    mesh.heal()
    assert.deepEqual(await mesh.run(calls), [2, [0, ABSENT], 'sent'])
    await mesh.advance(1_000)
    assert.deepEqual(received[ABSENT]!.toSorted(), ['all', 'one'])
  })

  it('waits for a host that was declared dead only after the join', async () => {
    await start()
    isolate(ABSENT)
    const admin = await join()
    await mesh.advance(25_000)
    const sent = sendToAll(admin, 30_000)
    await mesh.advance(3_000)
    mesh.heal()
    assert.equal(await mesh.run(sent), 2)
  })

  it('does not expect a host that crashed just before the join for longer than a few seconds', async () => {
    await start()
    mesh.crash(ABSENT)
    const admin = await join()
    await mesh.advance(15_000)
    assert.deepEqual([await outcomeAt(admin), (await mesh.run(admin.discover({ name: 'cache' }))).length], [1, 1])
  })

  it('keeps the deadline after every node that saw the outage has been replaced', async () => {
    await start()
    const began = mesh.now
    await cutOff()
    await join()
    let admin!: Agent
    for (const i of [0, 2, LATE]) {
      await mesh.advance(5_000)
      await mesh.run(mesh.nodes[i]!.stop())
      admin = await join(i)
    }
    await host(0)
    await mesh.advance(began + 58_000 - mesh.now)
    assert.equal(await outcomeAt(admin), 'ERR_NO_RESPONDERS')
    await mesh.advance(began + 67_000 - mesh.now)
    assert.equal(await outcomeAt(admin), 1)
    assert.equal(await outcomeAt(await join(2)), 1)
  })

  const ENDINGS: Record<string, (node: Node) => unknown> = {
    'has left': (node) => mesh.run(node.stop()),
    'has crashed': () => mesh.crash(ABSENT),
    'has returned and closed its agent': async () => {
      await cutOff()
      mesh.heal()
      await mesh.run(mesh.nodes[ABSENT]!.ready({ peers: 2 }))
      await mesh.advance(1_000)
      await mesh.run(mesh.nodes[ABSENT]!.stop())
    }
  }
  for (const [ending, end] of Object.entries(ENDINGS)) {
    it(`does not wait for a host that ${ending}`, async () => {
      await start()
      await end(mesh.nodes[ABSENT]!)
      await mesh.advance(ending === 'has crashed' ? 6_000 : 0)
      assert.equal(await outcomeAt(await join()), 1)
    })
  }

  it('stops waiting when the older nodes find that the process has ended', async () => {
    await start()
    const elders = await mesh.run(Promise.all([0, 2].map((i) => mesh.nodes[i]!.agent('admin'))))
    await cutOff()
    const admin = await join()
    assert.equal(await outcomeAt(admin), 'ERR_NO_RESPONDERS')
    mesh.crash(ABSENT)
    mesh.heal()
    await mesh.run(Promise.all(elders.map((elder) => sendToAll(elder, 10_000))))
    await mesh.advance(500)
    for (const sender of [...elders, admin]) assert.equal(await outcomeAt(sender), 1)
  })

  it('does not wait for the instances of a process that has been replaced', async () => {
    await start({ disks: true })
    await cutOff()
    const admin = await join()
    mesh.crash(ABSENT)
    mesh.heal()
    await mesh.restart(ABSENT)
    await host(ABSENT)
    assert.equal(await outcomeAt(admin), 2)
  })

  for (const outage of ['asleep', 'cut off']) {
    it(`does not hear of a worker that stopped while another node was ${outage}`, async () => {
      await start()
      isolate(2)
      if (outage === 'asleep') mesh.pause(2)
      await mesh.advance(10_000)
      await mesh.run(mesh.nodes[ABSENT]!.stop())
      const admin = await join()
      // Now only node 2 has known the worker.
      await mesh.run(mesh.nodes[0]!.stop())
      await join(0)
      await host(0)
      mesh.heal()
      // A refused dial would tell node 2 that the worker has stopped.
      isolate(ABSENT)
      mesh.resume(2)
      for (let i = 0; i < 30; i++) {
        assert.equal(await outcomeAt(admin), 1)
        await mesh.advance(1_000)
      }
      assert.ok(mesh.nodes[2]!.agents('cache').length > 0)
    })
  }

  it('waits for an absent host after its own long sleep', async () => {
    await start()
    const admin = await join()
    await mesh.advance(3_000)
    mesh.pause(LATE)
    await mesh.advance(100_000)
    await cutOff()
    mesh.resume(LATE)
    await mesh.advance(15_000)
    assert.equal(await outcomeAt(admin), 'ERR_NO_RESPONDERS')
  })

  it('holds every call to all instances if the host has too many agents to list', async () => {
    await start()
    await mesh.run(Promise.all(Array.from({ length: 1_500 }, (_, i) => mesh.nodes[ABSENT]!.agent(`agent-${i}`))))
    await cutOff()
    const admin = await join()
    await assert.rejects(mesh.run(admin.send('cache', 0, { type: 'drop', to: 'all', timeout: 1_000 })), {
      code: 'ERR_NO_RESPONDERS',
      details: { agent: 'cache', peers: [String(mesh.nodes[ABSENT]!.peerId)] }
    })
    const sending = sendToAll(admin, 30_000)
    mesh.heal()
    assert.equal(await mesh.run(sending), 2)
  })

  it('includes the host in a sparse overlay [slow]', async () => {
    await start({ nodes: new Array(24).fill({ logger: false, overlay: { type: 'hyparview' } }) })
    await cutOff()
    assert.match(String(await outcomeAt(await join())), /^ERR_/)
  })
})
