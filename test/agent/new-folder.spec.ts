import assert from 'node:assert/strict'
import { copyFile, mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { MAX_ABSENCE_MS } from '../../protocols/overlay/stored-copies.ts'
import { createNode, type Node, type Receiver } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'

const add: Receiver = async ({ data }, ctx) => {
  const total = ((await ctx.state.get('total')) ?? 0) + data
  await ctx.commit([{ type: 'put', key: 'total', value: total }])
  return total
}
const clear: Receiver = (_, ctx) => ctx.commit([{ type: 'delete', key: 'total' }])
const handlers = { handle: { add, clear, ping: () => 'pong' }, receive: { book: add } }
const ADD = { type: 'add' }
const elsewhere = (holder: Node) => ({
  code: 'ERR_CONFIG',
  message: new RegExp(`a data folder of node .*${holder.peerId}.*coordinated: false`)
})

describe('an agent whose local state is in another data folder', () => {
  /** Node 1 stores a total of 100. */
  async function started() {
    const mesh = await createMesh({ nodes: 3, disks: true })
    const old = await mesh.nodes[1]!.agent('ledger', handlers)
    const till = await mesh.nodes[0]!.agent('till')
    await till.request('ledger', 100, ADD)
    return Object.assign(mesh, { old, till, holder: mesh.nodes[1]! })
  }

  for (const end of ['stops', 'crashes', 'closes the agent', 'restarts without the agent'] as const) {
    it(`does not start from empty state after the holder ${end}`, async () => {
      await using mesh = await started()
      const { till, holder } = mesh
      if (end === 'stops') await holder.stop()
      else if (end === 'closes the agent') await mesh.old.close()
      else {
        await mesh.advance(1_000)
        if (end === 'crashes') mesh.crash(1)
        else await mesh.restart(1)
        await mesh.advance(90_000)
      }
      const next = await mesh.nodes[2]!.agent('ledger', handlers)
      await assert.rejects(till.request('ledger', 1, ADD), elsewhere(holder))
      await assert.rejects(till.send('ledger', 1, { type: 'book', delivery: 'exactly-once' }), elsewhere(holder))
      await assert.rejects(next.state.get('total'), elsewhere(holder))
      await assert.rejects(Array.fromAsync(next.state.entries()), elsewhere(holder))
      assert.equal((await till.request('ledger', 1, { type: 'ping' })).data, 'pong')
      await next.close()
      await (await mesh.restart(1)).agent('ledger', handlers)
      assert.equal((await till.request('ledger', 1, ADD)).data, 101)
    })
  }

  it('is refused while the holder drains, whose running handler still commits', async () => {
    await using mesh = await started()
    mesh.old.handle('slow', (message, ctx) => mesh.sleep(3_000).then(() => add(message, ctx)))
    await mesh.advance(500)
    const running = mesh.till.request('ledger', 5, { type: 'slow' })
    await mesh.advance(500)
    await mesh.nodes[2]!.agent('ledger', handlers)
    const stopped = mesh.holder.stop()
    await mesh.advance(500)
    await assert.rejects(mesh.till.request('ledger', 1, ADD), elsewhere(mesh.holder))
    assert.equal((await running).data, 105)
    await stopped
  })

  it('is refused after every other node has restarted', async () => {
    await using mesh = await started()
    await mesh.holder.stop()
    await mesh.nodes[0]!.stop()
    await mesh.nodes[2]!.stop()
    await mesh.restart(0)
    const next = await (await mesh.restart(2)).agent('ledger', handlers)
    await assert.rejects(next.request('ledger', 1, ADD), elsewhere(mesh.holder))
  })

  it('is refused although it has read its empty state before the other node stored any', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    const reader = await mesh.nodes[0]!.agent('ledger')
    assert.equal(await reader.state.get('total'), undefined)
    await mesh.nodes[1]!.agent('ledger', handlers)
    await reader.request('ledger', 100, ADD)
    await mesh.advance(1_000)
    await assert.rejects(reader.state.get('total'), elsewhere(mesh.nodes[1]!))
  })

  it('starts from empty state with coordinated: false, which it needs until the other copy is given up', async () => {
    await using mesh = await started()
    await mesh.holder.stop()
    const next = await mesh.nodes[2]!.agent('ledger', { ...handlers, coordinated: false })
    assert.equal((await mesh.till.request('ledger', 1, ADD)).data, 1)
    await next.close()
    await mesh.nodes[2]!.agent('ledger', handlers)
    await assert.rejects(mesh.till.request('ledger', 1, ADD), elsewhere(mesh.holder))
    for (const i of [0, 2]) mesh.pause(i)
    await mesh.advance(MAX_ABSENCE_MS)
    for (const i of [0, 2]) mesh.resume(i)
    await mesh.advance(10_000)
    assert.equal((await mesh.till.request('ledger', 1, ADD)).data, 2)
  })

  it('is refused in both folders if each has got state out of reach of the other', async () => {
    await using mesh = await createMesh({ nodes: 3, disks: true })
    const [one, other] = [mesh.nodes[1]!, mesh.nodes[2]!]
    const book = async (node: Node) => (await node.agent('ledger', handlers)).request('ledger', 1, ADD)
    mesh.partition([0, 1], [2])
    await mesh.advance(90_000)
    for (const node of [one, other]) await book(node)
    await one.stop()
    mesh.heal()
    await mesh.advance(60_000)
    await assert.rejects(book(other), elsewhere(one))
    await other.stop()
    await assert.rejects(book(await mesh.restart(1)), elsewhere(other))
  })

  it('is refused for as long as the holder runs, also without the agent', async () => {
    await using mesh = await started()
    await mesh.holder.stop()
    await mesh.restart(1)
    await mesh.advance(5_000)
    for (const i of [0, 1, 2]) mesh.shiftClock(i, 2 * MAX_ABSENCE_MS)
    await mesh.nodes[2]!.agent('ledger', handlers)
    await assert.rejects(mesh.till.request('ledger', 1, ADD), elsewhere(mesh.holder))
  })

  for (const end of ['stops', 'closes the agent'] as const) {
    it(`starts from empty state if the holder has deleted its keys and ${end}`, async () => {
      await using mesh = await started()
      await mesh.till.request('ledger', null, { type: 'clear' })
      await (end === 'stops' ? mesh.holder.stop() : mesh.old.close())
      await mesh.advance(1_000)
      await mesh.nodes[2]!.agent('ledger', handlers)
      assert.equal((await mesh.till.request('ledger', 1, ADD)).data, 1)
    })
  }

  it('is not refused on its own folder after its first commit has failed and the node has crashed', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    const ledger = await mesh.nodes[1]!.agent('ledger', handlers)
    mesh.disk(1).syncFailure = 1
    await assert.rejects(ledger.request('ledger', 100, ADD), { code: 'ERR_STORAGE' })
    await mesh.advance(1_000)
    mesh.crash(1)
    mesh.disk(1).syncFailure = 0
    const again = await (await mesh.restart(1)).agent('ledger', handlers)
    await mesh.advance(1_000)
    assert.equal((await again.request('ledger', 1, ADD)).data, 1)
  })

  it('is not confused with an agent of another name', async () => {
    await using mesh = await started()
    await mesh.holder.stop()
    await mesh.nodes[2]!.agent('other', handlers)
    assert.equal((await mesh.till.request('other', 1, ADD)).data, 1)
  })

  it('is also refused while a running node has the state in memory, until that node drains', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const old = await mesh.nodes[1]!.agent('ledger', handlers)
    await old.request('ledger', 100, ADD)
    await old.close()
    const next = await mesh.nodes[0]!.agent('ledger', handlers)
    await assert.rejects(next.request('ledger', 1, ADD), { code: 'ERR_CONFIG', message: /in the memory of node/ })
    await mesh.nodes[1]!.agent('busy', { handle: { slow: () => mesh.sleep(3_000) } })
    const running = next.request('busy', null, { type: 'slow' })
    await mesh.advance(500)
    const stopped = assert.rejects(mesh.nodes[1]!.stop(), { details: { stateKeys: 1 } })
    await mesh.advance(500)
    assert.equal((await next.request('ledger', 1, ADD)).data, 1)
    await Promise.all([running, stopped])
  })

  it('is refused at its first read after a deployment on real sockets and disks', async () => {
    const root = await mkdtemp(join(tmpdir(), 'phoenix-new-folder-'))
    await using _ = { [Symbol.asyncDispose]: () => rm(root, { recursive: true, force: true }) }
    await using seed = await createNode()
    const start = (folder: string) => createNode({ bootstrap: seed.multiaddrs, dataDir: join(root, folder) })
    const first = await start('first')
    await (await first.agent('ledger', handlers)).request('ledger', 100, ADD)
    await first.stop()
    await mkdir(join(root, 'same-key'), { mode: 0o700 })
    await copyFile(join(root, 'first', 'identity.key'), join(root, 'same-key', 'identity.key'))
    for (const folder of ['second', 'same-key']) {
      await using second = await start(folder)
      await assert.rejects((await second.agent('ledger', handlers)).state.get('total'), elsewhere(first))
    }
    await using again = await start('first')
    assert.equal((await (await again.agent('ledger', handlers)).request('ledger', 1, ADD)).data, 101)
  })
})

describe('local state on a node whose view is crowded', () => {
  const small = { limits: { members: 2 }, overlay: { type: 'hyparview', activeView: 3 } } as const

  /** Node 3 stores a total of 100, and node 7 starts later with a small view that lacks node 3. */
  async function started(holder: object = {}) {
    const nodes = [{}, {}, {}, holder, {}, {}, {}, small]
    const mesh = await createMesh({ nodes, disks: true, ready: false, controlPlane: { voters: [0] } })
    for (const late of [4, 5, 6, 7]) mesh.crash(late)
    await mesh.advance(10_000)
    const old = await mesh.nodes[3]!.agent('ledger', handlers)
    await old.request('ledger', 100, ADD)
    for (const late of [4, 5, 6]) await mesh.restart(late)
    mesh.partition([3], [7])
    const device = await mesh.restart(7)
    await mesh.advance(10_000)
    assert.ok(!device.peers().some(({ name }) => name === 'node-3'))
    return Object.assign(mesh, { old, device })
  }

  it('does not start from empty state, unless the agent has a copy on each node', async () => {
    await using mesh = await started()
    const next = await mesh.device.agent('ledger', handlers)
    const here = { name: 'ledger', peer: String(mesh.device.peerId) }
    const refusal = { code: 'ERR_CONFIG', message: /limits\.members.*coordinated: false/ }
    await assert.rejects(next.request(here, 1, ADD), refusal)
    await assert.rejects(next.state.get('total'), refusal)
    assert.equal((await next.request(here, 1, { type: 'ping' })).data, 'pong')
    await next.close()
    const cache = await mesh.device.agent('ledger', { ...handlers, coordinated: false })
    assert.equal((await cache.request(here, 1, ADD)).data, 1)
  })

  it('goes on with the state that its folder has [slow]', async () => {
    await using mesh = await started({ limits: { members: 5 } })
    assert.equal((await mesh.old.request('ledger', 1, ADD)).data, 101)
    const restarted = await mesh.restart(3)
    await mesh.advance(10_000)
    assert.equal((await (await restarted.agent('ledger', handlers)).request('ledger', 1, ADD)).data, 102)
  })

  it('does not start a coordinated agent until the state has moved to the group [slow]', async () => {
    await using mesh = await started()
    const coordinated = { ...handlers, coordinated: true }
    await mesh.old.close()
    const message = new RegExp(`${mesh.nodes[3]!.peerId}`)
    await assert.rejects(mesh.device.agent('ledger', coordinated), { code: 'ERR_CONFIG', message })
    await (await mesh.nodes[3]!.agent('ledger', coordinated)).close()
    const next = await mesh.device.agent('ledger', coordinated)
    assert.equal((await next.request('ledger', 1, ADD)).data, 101)
  })
})
