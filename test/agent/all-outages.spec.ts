import assert from 'node:assert/strict'
import type { Agent, MeshError, SendOptions } from '../../src/index.ts'
import { createMesh, type Mesh, type MeshOptions } from '../../src/testing/index.ts'

const MODES: Record<string, SendOptions> = {
  'at-most-once': { delivery: 'at-most-once' },
  'at-least-once': {},
  'exactly-once': { delivery: 'exactly-once' },
  durable: { durable: true },
  delayed: { durable: false, delay: 100 },
  'durable and delayed': { durable: true, delay: 100 },
  keyed: { key: 'k' },
  causal: { ordering: 'causal' }
}

describe('calls to all instances', () => {
  let mesh: Mesh
  let admin: Agent
  let received: string[][]
  afterEach(() => mesh.stop())

  const host = (i: number): Promise<Agent> =>
    mesh.nodes[i]!.agent('cache', {
      receive: { drop: ({ data }) => void received[i]!.push(data) },
      handle: { size: () => i }
    })

  /** Node 0 calls. Nodes 1 and `absent` have an instance, and the latter has been declared dead. */
  async function cutOff(options: Partial<MeshOptions> = {}, pick = (): number => 2): Promise<number> {
    mesh = await createMesh({ nodes: 3, disks: true, timeout: 200_000, ...options })
    received = mesh.nodes.map(() => [])
    const absent = pick()
    for (const i of [1, absent]) await host(i)
    admin = await mesh.nodes[0]!.agent('admin')
    await mesh.advance(3_000)
    mesh.partition(
      [absent],
      [...mesh.nodes.keys()].filter((i) => i !== absent)
    )
    await mesh.advance(15_000)
    assert.equal(mesh.nodes[0]!.agents('cache').length, 1)
    return absent
  }

  /** Resolves with the error code, once every copy has settled. */
  async function sendToAll(name: string, options: SendOptions = {}): Promise<string | undefined> {
    try {
      const receipts = await admin.send('cache', name, { ...options, type: 'drop', to: 'all' })
      await Promise.all(receipts.map(({ settled }) => settled))
      return undefined
    } catch (error) {
      return (error as MeshError).code
    }
  }

  const gatherAll = async (): Promise<unknown[]> => {
    const results = await Array.fromAsync(admin.gather('cache', null, { type: 'size' }))
    return results.map(({ reply, error }) => error?.code ?? reply!.data)
  }

  it('fail for an absent instance that a draining caller no longer waits for', async () => {
    await cutOff()
    const outcomes: unknown[] = []
    admin.receive('finish', async () => {
      await mesh.sleep(8_000)
      outcomes.push(await sendToAll('late', { timeout: 2_000 }), await gatherAll())
    })
    await admin.send('admin', null, { type: 'finish', delivery: 'at-most-once' })
    await mesh.advance(100)
    await mesh.run(mesh.nodes[0]!.stop({ timeout: 50_000 }))
    assert.match(String(outcomes[0]), /^ERR_/)
    assert.match(String(outcomes[1]), /^1,ERR_|^ERR_\w+,1$/)
  })

  it('reach a reconnecting instance on its return, in every mode', async () => {
    await cutOff()
    const sending = Object.entries(MODES).map(([name, options]) => sendToAll(name, options))
    const gathering = gatherAll()
    await mesh.advance(1_000)
    mesh.heal()
    assert.deepEqual(new Set(await mesh.run(Promise.all(sending))), new Set([undefined]))
    assert.deepEqual(await mesh.run(gathering), [1, 2])
    await mesh.advance(1_000)
    for (const i of [1, 2]) assert.deepEqual(received[i]!.toSorted(), Object.keys(MODES).toSorted())
  })

  it('fail for an instance that stays away, and then leave it out', async () => {
    await cutOff()
    const modes = Object.entries(MODES).filter(([, { durable }]) => !durable)
    const sending = modes.map(([name, options]) => sendToAll(name, options))
    assert.deepEqual(await mesh.run(gatherAll()), [1, 'ERR_NO_RESPONDERS'])
    assert.deepEqual(new Set(await mesh.run(Promise.all(sending))), new Set(['ERR_NO_RESPONDERS']))
    await mesh.advance(60_000)
    assert.equal(await mesh.run(sendToAll('later'), { limit: 1_000 }), undefined)
    assert.equal(received[1]!.length, modes.length + 1)
  })

  it('keep a durable copy for a node that returns late, in a new process', async () => {
    await cutOff()
    const sending = sendToAll('kept', { durable: true })
    mesh.crash(2)
    await mesh.advance(100_000)
    mesh.heal()
    await mesh.restart(2)
    await mesh.run(host(2))
    assert.equal(await mesh.run(sending), undefined)
    assert.deepEqual(received, [[], ['kept'], ['kept']])
  })

  it('do not wait for an instance that has stopped', async () => {
    await cutOff()
    mesh.heal()
    await mesh.advance(5_000)
    await mesh.run(mesh.nodes[2]!.stop())
    assert.equal(await mesh.run(sendToAll('now'), { limit: 1_000 }), undefined)
  })

  it('include an absent instance that the caller has never been connected to [slow]', async () => {
    const nodes = Array.from({ length: 24 }, () => ({ logger: false, overlay: { type: 'hyparview' } }) as const)
    const stranger = (): number => {
      const known = new Set(mesh.nodes[0]!.peers().flatMap(({ peer, connected }) => (connected ? peer : [])))
      return mesh.nodes.findLastIndex(({ peerId }) => !known.has(String(peerId)))
    }
    const absent = await cutOff({ nodes }, stranger)
    const sending = sendToAll('kept', { durable: true })
    assert.deepEqual(new Set(await mesh.run(gatherAll())), new Set([1, 'ERR_NO_RESPONDERS']))
    mesh.heal()
    assert.equal(await mesh.run(sending), undefined)
    assert.deepEqual(received[absent], ['kept'])
  })

  it('wait and then fail on a node that has not joined, although it has an instance', async () => {
    await cutOff()
    mesh.crash(2)
    await mesh.restart(2)
    await mesh.run(host(2))
    admin = await mesh.run(mesh.nodes[2]!.agent('admin'))
    const sending = Object.entries(MODES).flatMap(([name, options]) =>
      options.durable && options.delay ? [] : sendToAll(name, options)
    )
    assert.deepEqual(new Set(await mesh.run(Promise.all(sending))), new Set(['ERR_NOT_JOINED']))
    await assert.rejects(mesh.run(gatherAll()), { code: 'ERR_NOT_JOINED' })

    const data = ['as sent']
    const waiting = admin.send('cache', data, { type: 'drop', to: 'all', timeout: 30_000 })
    data[0] = 'modified'
    mesh.heal()
    assert.equal((await mesh.run(waiting)).length, 2)
    assert.deepEqual(received, [[], [['as sent']], [['as sent']]])
  })
})
