import assert from 'node:assert/strict'
import { signHostRecord } from '../../protocols/directory/host-record.ts'
import { hostKey } from '../../protocols/directory/keys.ts'
import { createDirectory } from '../../src/directory/directory.ts'
import type { Directory } from '../../src/directory/types.ts'
import { createNode } from '../../src/index.ts'
import type { Libp2pNetwork } from '../../src/network/network.ts'
import { systemClock } from '../../src/system/clock.ts'
import { freePort } from '../kit/free-port.ts'
import { until as waitUntil } from '../kit/until.ts'
import { Loopback, until } from '../network/loopback.ts'
import { FakeView, NO_LINKS } from './table.ts'

const HOUR = 3_600_000

async function recordOf(
  { host }: Libp2pNetwork,
  change: { expires?: number; addresses?: string[]; incarnation?: number } = {}
) {
  const record = {
    peer: host.peer,
    name: 'test',
    region: undefined,
    zone: undefined,
    addresses: host.addresses(),
    incarnation: 1,
    expires: Date.now() + HOUR,
    ...change
  }
  return { record, blob: await signHostRecord(record, (bytes) => host.sign(bytes)) }
}

describe('the directory on a real DHT', () => {
  const loopback = new Loopback()
  afterEach(() => loopback.stop())

  async function directoryOf(network: Libp2pNetwork): Promise<Directory> {
    const { host, routing } = network
    const schedule = { retryAfter: 200, gap: 5 }
    const membership = new FakeView(host.peer, host.addresses())
    const directory = createDirectory({
      host,
      routing,
      links: NO_LINKS,
      clock: systemClock,
      membership,
      neighbours: () => [],
      reunite: () => {},
      schedule
    })
    directory.start()
    return directory
  }

  const collect = async (directory: Directory, name: string) => {
    const found = new Map<string, readonly string[] | undefined>()
    for await (const peer of directory.find(name)) found.set(peer, (await directory.locate(peer))?.addresses)
    return found
  }

  it('works with two nodes [fast]', async () => {
    const [a, b] = await loopback.startMany(2)
    const [atA, atB] = [await directoryOf(a!), await directoryOf(b!)]
    atA.provide('worker')
    await atA.provided('worker')
    // Kademlia does not acknowledge announcements, so this one may still be in flight.
    await until(async () => (await collect(atB, 'worker')).size > 0)
    assert.deepEqual(await collect(atB, 'worker'), new Map([[a!.host.peer, a!.host.addresses()]]))
    assert.deepEqual(await collect(atB, 'nobody'), new Map())
    assert.deepEqual(await collect(atA, 'worker'), new Map(), 'not itself')
    for (const directory of [atA, atB]) directory.stop()
  })

  it('finds every host of a name among twelve nodes [slow]', async () => {
    const nodes = await loopback.startMany(12)
    const directories = await Promise.all(nodes.map((node) => directoryOf(node)))
    for (const index of [3, 7]) directories[index]!.provide('worker')
    for (const index of [3, 7]) await directories[index]!.provided('worker')
    for (const index of [0, 11]) {
      await until(async () => (await collect(directories[index]!, 'worker')).size === 2)
      const found = await collect(directories[index]!, 'worker')
      assert.deepEqual([...found.keys()].sort(), [nodes[3]!.host.peer, nodes[7]!.host.peer].sort())
    }
    for (const directory of directories) directory.stop()
  })

  it('finds every running host after deployments have replaced the nodes [slow]', async () => {
    const [caller, ...first] = await loopback.startMany(11)
    const atCaller = await directoryOf(caller!)
    let hosts = first
    for (let deployment = 0; ; deployment++) {
      const directories = await Promise.all(hosts.map((node) => directoryOf(node)))
      for (const directory of directories) directory.provide('worker')
      for (const directory of directories) await directory.provided('worker')
      await until(async () => {
        atCaller.forget('worker')
        return (await Array.fromAsync(atCaller.find('worker'))).length === hosts.length
      })
      for (const directory of directories) directory.stop()
      if (deployment === 2) break
      await Promise.all(hosts.map(({ host }) => host.stop()))
      hosts = await Promise.all(hosts.map(() => loopback.start()))
      for (const { host } of hosts) await host.dial(caller!.host.addresses()[0]!)
    }
    atCaller.stop()
  })

  it('finds the holder of a map outside the view [slow]', async () => {
    const options = { logger: false, listen: ['127.0.0.1:0'], limits: { members: 1 } } as const
    await using seed = await createNode(options)
    await using holder = await createNode({ ...options, bootstrap: seed.multiaddrs })
    const flags = holder.gossip.map('flags', { durable: false })
    flags.set('model', 'small')
    await flags.ready
    await using opener = await createNode({ ...options, bootstrap: seed.multiaddrs })
    const copy = opener.gossip.map('flags', { durable: false })
    await copy.ready
    assert.deepEqual([...copy], [['model', 'small']])
  })

  it('finds the last name of a host that has only begun to announce [slow]', async () => {
    const options = { logger: false, listen: ['127.0.0.1:0'] } as const
    await using seed = await createNode(options)
    await using host = await createNode({ ...options, bootstrap: seed.multiaddrs })
    await host.ready()
    const handle = { ping: () => 'pong' }
    await Promise.all(Array.from({ length: 300 }, (_, n) => host.agent(`worker-${n}`, { handle })))
    await using device = await createNode({ ...options, bootstrap: seed.multiaddrs, limits: { members: 1 } })
    await device.ready()
    const caller = await device.agent('caller')
    assert.equal((await caller.request('worker-299', null, { type: 'ping' })).data, 'pong')
    assert.equal((await device.discover({ name: 'worker-298' })).length, 1)
  })

  it('brings devices that cannot dial a whole node into its view [slow]', async () => {
    const [port, closed] = [await freePort(), await freePort()]
    const addressOf = (at: number): string => `/ip4/127.0.0.1/tcp/${at}`
    await using whole = await createNode({ logger: false, listen: [addressOf(port)], announce: [addressOf(closed)] })
    const device = { logger: false, limits: { members: 1 } } as const
    await using gateway = await createNode({ ...device, listen: ['127.0.0.1:0'], bootstrap: [addressOf(port)] })
    await gateway.ready()
    await using first = await createNode({ ...device, name: 'first', listen: [], bootstrap: gateway.multiaddrs })
    await using second = await createNode({ ...device, name: 'second', listen: [], bootstrap: gateway.multiaddrs })
    for (const node of [first, second]) await node.agent('sensor', { handle: { read: () => node.name } })
    await waitUntil('both devices', () => whole.agents('sensor').length === 2, 30_000)
    const answers = await Array.fromAsync((await whole.agent('caller')).gather('sensor', null, { type: 'read' }))
    assert.deepEqual(answers.map(({ reply }) => reply?.data).sort(), ['first', 'second'])
    await whole.agent('store', { handle: { read: () => 'stored' } })
    assert.equal((await second.discover({ name: 'store' })).length, 1)
  })

  it('rejects records with a wrong key, signer, size or encoding', async () => {
    const [a, b, forger] = await loopback.startMany(3)
    const directories = await Promise.all([a!, b!].map((node) => directoryOf(node)))
    // Disable the forger's own validation, which would block the put.
    forger!.routing.validate('/phoenix-host/', async () => true)
    const good = await recordOf(a!)
    assert.ok((await a!.routing.put(hostKey(a!.host.peer), good.blob)) > 0)
    const signedByForger = await signHostRecord({ ...good.record, addresses: ['/ip4/6.6.6.6/tcp/6'] }, (bytes) =>
      forger!.host.sign(bytes)
    )
    const forgeries: Array<[string, string, Uint8Array]> = [
      ['signed by another', a!.host.peer, signedByForger],
      ['of another peer', a!.host.peer, (await recordOf(forger!)).blob],
      ['oversized', forger!.host.peer, new Uint8Array(20_000)],
      ['garbage', forger!.host.peer, Uint8Array.of(1, 2, 3)]
    ]
    for (const [what, peer, blob] of forgeries) {
      assert.equal(await forger!.routing.put(hostKey(peer), blob), 0, what)
    }
    assert.deepEqual(await b!.routing.get(hostKey(a!.host.peer)), good.blob)
    assert.equal(await b!.routing.get(hostKey(forger!.host.peer)), undefined)
    for (const directory of directories) directory.stop()
  })

  it('stores the record of a host whose clock is days off', async () => {
    const [a, b] = await loopback.startMany(2)
    const directories = await Promise.all([a!, b!].map((node) => directoryOf(node)))
    const key = hostKey(a!.host.peer)
    for (const offset of [-48 * HOUR, 48 * HOUR]) {
      const { blob } = await recordOf(a!, { expires: Date.now() + offset })
      assert.ok((await a!.routing.put(key, blob)) > 0)
      assert.deepEqual(await b!.routing.get(key), blob)
    }
    for (const directory of directories) directory.stop()
  })

  it('prefers the newer of two records', async () => {
    const [a, b, c] = await loopback.startMany(3)
    const directories = await Promise.all([a!, b!, c!].map((node) => directoryOf(node)))
    const [old, fresh] = [await recordOf(a!), await recordOf(a!, { incarnation: 2, addresses: [] })]
    const key = hostKey(a!.host.peer)
    await a!.routing.put(key, fresh.blob)
    // A peer may still return the old record.
    await c!.routing.put(key, old.blob)
    await a!.routing.put(key, fresh.blob)
    assert.deepEqual(await b!.routing.get(key), fresh.blob)
    for (const directory of directories) directory.stop()
  })
})
