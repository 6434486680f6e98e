import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PROVIDER_LIFETIME } from '../../protocols/directory/constants.ts'
import { createNode, type Node } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'

const [HOLDER, NEWCOMER] = [12, 13]
const OTHERS = [...Array(HOLDER).keys()]

describe('a stored copy that few views have held', () => {
  let mesh: Mesh
  afterEach(() => {
    for (const index of mesh.nodes.keys()) mesh.crash(index)
    return mesh.stop()
  })

  const witnesses = (): number[] => OTHERS.filter((i) => mesh.nodes[i]!.peers().some(({ name }) => name === 'node-12'))

  /** The holder joins twelve nodes whose views are full. It reaches only the highest PeerId, which announces no absent copies. */
  async function joinedHolder(members: number, voters: number[] = []): Promise<Node> {
    const nodes = Array(14).fill({ limits: { members }, overlay: { type: 'hyparview', activeView: 3 } })
    // A view of one member prefers a peer of its own region, once that peer has sent its record.
    if (members === 1) nodes.fill({ ...nodes[0], region: 'home' }, 0, HOLDER)
    mesh = await createMesh({ nodes, disks: true, ready: false, controlPlane: { voters } })
    for (const late of [HOLDER, NEWCOMER]) mesh.crash(late)
    await mesh.advance(30_000)
    const ids = OTHERS.map((i) => String(mesh.nodes[i]!.peerId))
    mesh.partition([HOLDER], OTHERS.toSpliced(ids.indexOf(ids.toSorted().at(-1)!), 1))
    const holder = await mesh.restart(HOLDER)
    await mesh.advance(5_000)
    if (members > 1) return holder
    for (const witness of witnesses()) await mesh.restart(witness)
    await mesh.advance(30_000)
    return holder
  }

  /** The holder crashes, and its records in the DHT expire. The other nodes sleep meanwhile, which saves time. */
  async function newcomerAfterAnHour(): Promise<Node> {
    mesh.crash(HOLDER)
    await mesh.advance(30_000)
    mesh.heal()
    for (const i of OTHERS) mesh.pause(i)
    await mesh.advance(PROVIDER_LIFETIME)
    for (const i of OTHERS) mesh.resume(i)
    await mesh.advance(10_000)
    return mesh.restart(NEWCOMER)
  }

  for (const [members, views] of [
    [10, 1],
    [1, 0]
  ] as const) {
    it(`delays a map until its holder is back, which was in ${views} of the views [slow]`, async () => {
      const { gossip } = await joinedHolder(members)
      gossip.map('flags').set('model', 'small')
      await gossip.map('flags').flush()
      await mesh.advance(5_000)
      assert.equal(witnesses().length, views)
      const map = (await newcomerAfterAnHour()).gossip.map('flags')
      await assert.rejects(map.ready, { code: 'ERR_TIMEOUT', message: /"node-12"/ })
      await mesh.advance(60_000)
      await mesh.restart(HOLDER)
      await map.ready
      assert.equal(map.get('model'), 'small')
    })
  }

  it('is remembered although the only node that had its holder in view has lost its disk [slow]', async () => {
    const { gossip } = await joinedHolder(10)
    gossip.map('flags').set('model', 'small')
    await gossip.map('flags').flush()
    await mesh.advance(5_000)
    const [witness, ...others] = witnesses()
    assert.deepEqual(others, [])
    mesh.crash(HOLDER)
    mesh.restore(witness!, new Map())
    await mesh.restart(witness!)
    const map = (await newcomerAfterAnHour()).gossip.map('flags')
    await assert.rejects(map.ready, { code: 'ERR_TIMEOUT', message: /"node-12"/ })
  })

  it('keeps a coordinated agent from starting with empty state [slow]', async () => {
    const holder = await joinedHolder(10, [0])
    const old = await holder.agent('ledger', { coordinated: false })
    old.handle('set', (_, ctx) => ctx.commit([{ type: 'put', key: 'total', value: 100 }]))
    await old.request('ledger', null, { type: 'set' })
    await mesh.advance(5_000)
    const newcomer = await newcomerAfterAnHour()
    await newcomer.ready()
    const next = await newcomer.agent('ledger', { coordinated: true })
    await assert.rejects(next.state.get('total'), { code: 'ERR_CONFIG', message: /"node-12"/ })
  })
})

describe('local state that its host has deleted', () => {
  it('does not keep the agent from another host, although devices remember it [slow]', async () => {
    const hosts = [0, 1, 2, 3, 4]
    const nodes = [...hosts.map(() => ({})), ...Array(2).fill({ limits: { members: 2 } })]
    await using mesh = await createMesh({ nodes, disks: true, ready: false })
    const commit = async (node: number, name: string, type: 'put' | 'delete') => {
      const agent = await mesh.nodes[node]!.agent(name)
      agent.handle('commit', (_, ctx) =>
        ctx.commit([type === 'put' ? { type, key: 'total', value: 1 } : { type, key: 'total' }])
      )
      await agent.request(name, null, { type: 'commit' })
      await agent.close()
    }
    for (const device of [5, 6]) mesh.crash(device)
    await mesh.advance(90_000)
    for (const host of hosts) await commit(host, `ledger-${host}`, 'put')
    for (const device of [5, 6]) await mesh.restart(device)
    await mesh.advance(30_000)
    for (const host of hosts) await commit(host, `ledger-${host}`, 'delete')
    for (const index of mesh.nodes.keys()) {
      await mesh.nodes[index]!.stop()
      await mesh.restart(index)
      await mesh.advance(10_000)
    }
    for (const host of hosts) await commit((host + 1) % 5, `ledger-${host}`, 'put')
    await assert.rejects(commit(0, 'ledger-0', 'put'), { code: 'ERR_CONFIG', message: /"node-1"/ })
  })
})

describe('a stored copy among real nodes with small views', () => {
  it('keeps a map from being ready after its holder has stopped [slow]', async () => {
    const dataDir = await mkdtemp(join(tmpdir(), 'phoenix-absent-copies-'))
    await using _ = { [Symbol.asyncDispose]: () => rm(dataDir, { recursive: true, force: true }) }
    const limits = { members: 1 }
    await using seed = await createNode({ limits })
    const options = { limits, bootstrap: seed.multiaddrs }
    await using first = await createNode(options)
    await first.ready()
    // The holder writes while it is alone, so that no rumour carries the write.
    await using alone = await createNode({ dataDir })
    alone.gossip.map('flags').set('model', 'small')
    await alone.stop()
    await using holder = await createNode({ ...options, name: 'holder', dataDir })
    await holder.ready()
    await holder.stop()
    await using opener = await createNode(options)
    await assert.rejects(opener.gossip.map('flags').ready, { code: 'ERR_TIMEOUT', message: /"holder"/ })
  })
})
