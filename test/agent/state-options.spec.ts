import assert from 'node:assert/strict'
import type { Receiver } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'

const add: Receiver = async ({ data }, ctx) => {
  const total = ((await ctx.state.get('total')) ?? 0) + data
  await ctx.commit([{ type: 'put', key: 'total', value: total }])
  return total
}
const pad: Receiver = ({ data }, ctx) => ctx.commit([{ type: 'put', key: data, value: new Uint8Array(600_000) }])
const LOCAL = { handle: { add, pad } }
const SHARED = { ...LOCAL, coordinated: true }

async function started(options: object) {
  const mesh = await createMesh({ nodes: 3, disks: true, controlPlane: { voters: [0] } })
  const ledger = await mesh.nodes[1]!.agent('ledger', options)
  const till = await mesh.nodes[0]!.agent('till')
  const book = async (amount: number) => (await till.request('ledger', amount, { type: 'add' })).data
  await book(100)
  const deploy = async (next: object) => {
    await mesh.nodes[1]!.stop()
    return (await mesh.restart(1)).agent('ledger', next)
  }
  return Object.assign(mesh, { ledger, book, deploy })
}

describe('an agent with local state that becomes coordinated', () => {
  it('takes its state along, and refuses a program that is rolled back', async () => {
    await using mesh = await started(LOCAL)
    await mesh.deploy(SHARED)
    assert.equal(await mesh.book(1), 101)
    await mesh.deploy(LOCAL)
    await assert.rejects(mesh.book(1), { code: 'ERR_CONFIG', message: /in a consensus group/ })
    await mesh.nodes[1]!.stop()
    await mesh.nodes[2]!.agent('ledger', SHARED)
    assert.equal(await mesh.book(1), 102)
  })

  it('is refused on a new folder until the state has moved', async () => {
    await using mesh = await started(LOCAL)
    await mesh.nodes[1]!.stop()
    const next = await mesh.nodes[2]!.agent('ledger', SHARED)
    await assert.rejects(mesh.book(1), { code: 'ERR_CONFIG', message: /Start the agent with that dataDir/ })
    await (await mesh.restart(1)).agent('ledger', SHARED)
    await mesh.advance(1_000)
    assert.equal(await next.state.get('total'), 100)
  })

  for (const bootstrap of ['answers', 'is out of reach'] as const) {
    it(`is refused on a new folder if it registers before the join, and the bootstrap peer ${bootstrap}`, async () => {
      await using mesh = await started(LOCAL)
      mesh.crash(2)
      const old = await mesh.nodes[1]!.agent('other', LOCAL)
      await old.request('other', 1, { type: 'add' })
      await old.close()
      if (bootstrap === 'is out of reach') mesh.partition([2], [0, 1])
      const handle = {
        read: ((_, ctx) => ctx.state.get('total')) as Receiver,
        write: ((_, ctx) => ctx.commit([{ type: 'put', key: 'total', value: 0 }])) as Receiver
      }
      const next = await (await mesh.restart(2)).agent('other', { handle, coordinated: true })
      const calls = Object.keys(handle).map((type) => next.request('other', null, { type }))
      const refusal = { code: 'ERR_CONFIG', message: /Start the agent with that dataDir/ }
      const uses = [next.state.get('total'), Array.fromAsync(next.state.entries()), ...calls]
      const refused = Promise.all(uses.map((use) => assert.rejects(use, refusal)))
      await mesh.advance(100)
      mesh.heal()
      await refused
      assert.equal(await (await mesh.nodes[1]!.agent('other', SHARED)).state.get('total'), 1)
    })
  }

  it('uses the state of the group if it registers before the join, although another folder has local state', async () => {
    await using mesh = await started(SHARED)
    mesh.crash(2)
    await mesh.deploy({ ...LOCAL, coordinated: false })
    await mesh.book(5)
    mesh.partition([2], [0, 1])
    const next = await (await mesh.restart(2)).agent('ledger', SHARED)
    mesh.heal()
    await mesh.nodes[2]!.ready()
    assert.equal(await next.state.get('total'), 100)
  })

  it('does not replace the state that the group has', async () => {
    await using mesh = await started(SHARED)
    await mesh.deploy({ ...LOCAL, coordinated: false })
    assert.equal(await mesh.book(5), 5)
    await mesh.deploy(SHARED)
    assert.equal(await mesh.book(1), 101)
  })

  it('fails to open, and keeps its state, if that does not fit one commit', async () => {
    await using mesh = await started(LOCAL)
    for (const key of ['a', 'b']) await mesh.ledger.request('ledger', key, { type: 'pad' })
    await assert.rejects(mesh.deploy(SHARED), { code: 'ERR_MESSAGE_TOO_LARGE', message: /too large to move/ })
    await mesh.deploy(LOCAL)
    assert.equal(await mesh.book(1), 101)
  })
})

describe('an agent whose program has dropped the option coordinated', () => {
  const IN_GROUP = { code: 'ERR_CONFIG', message: /in a consensus group/ }

  it('does not start from empty state on another node', async () => {
    await using mesh = await started(SHARED)
    await mesh.nodes[1]!.stop()
    await mesh.nodes[2]!.agent('ledger', LOCAL)
    await assert.rejects(mesh.book(1), IN_GROUP)
  })

  it('does not start from empty state on the only node', async () => {
    await using mesh = await createMesh({ nodes: 1, disks: true, controlPlane: { voters: [0] } })
    await (await mesh.nodes[0]!.agent('ledger', SHARED)).request('ledger', 100, { type: 'add' })
    await mesh.nodes[0]!.stop()
    await assert.rejects((await (await mesh.restart(0)).agent('ledger', LOCAL)).state.get('total'), IN_GROUP)
  })
})

describe('a host whose option differs from that of a coordinated host', () => {
  for (const kind of ['a copy for each node', 'another group'] as const) {
    it(`cannot use ${kind}`, async () => {
      await using mesh = await started(SHARED)
      const node = mesh.nodes[2]!
      const group = await node.consensus('own', { voters: [node.peerId] })
      const other = await node.agent('ledger', { ...LOCAL, coordinated: kind === 'another group' && { group } })
      const request = other.request({ name: 'ledger', peer: String(node.peerId) }, 1, { type: 'add' })
      await assert.rejects(request, { code: 'ERR_CONFIG', message: /same coordinated or placed option/ })
      await other.close()
      await mesh.advance(1_000)
      assert.equal(await mesh.book(1), 101)
    })
  }
})
