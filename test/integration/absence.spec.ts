import assert from 'node:assert/strict'
import { createSocket, type Socket } from 'node:dgram'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { createNode, type Node } from '../../src/index.ts'
import { delayProxy } from '../kit/delay-proxy.ts'
import { freePort } from '../kit/free-port.ts'
import { hostProcess } from '../kit/host-process.ts'
import { record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

type Scripts = typeof import('./scripts.ts')

const script = new URL('./scripts.ts', import.meta.url)
const limits = { failureTimeout: 3_000 }
const addressesOf = (node: Node): string[] => node.multiaddrs.map(String)

async function udpSocket(): Promise<Socket> {
  const socket = createSocket('udp4').bind(0, '127.0.0.1')
  await once(socket, 'listening')
  return socket
}

/** Relays the datagrams of one client to a local port, with a delay of `ms` each way. */
async function udpRelay(port: number, ms: number): Promise<{ port: number; block(): void } & Disposable> {
  const socket = await udpSocket()
  let client = 0
  let isBlocked = false
  socket.on('message', (packet, from) => {
    if (from.port !== port) client = from.port
    setTimeout(() => isBlocked || socket.send(packet, from.port === port ? client : port, '127.0.0.1'), ms)
  })
  return {
    port: socket.address().port,
    block: () => (isBlocked = true),
    [Symbol.dispose]: () => {
      isBlocked = true
      socket.close()
    }
  }
}

describe('absent hosts and lost paths [slow]', () => {
  it('a host that wakes does not revive a stopped worker at a node that never knew it', async () => {
    const listen = [`127.0.0.1:${await freePort()}`]
    const seed = await createNode({ listen, limits })
    const old = await createNode({ bootstrap: addressesOf(seed), limits })
    await old.agent('worker')
    await using laptop = await hostProcess<Scripts>(script, { bootstrap: listen, limits })
    await laptop.call('responder', 'editor')
    await until('the worker to be known', async () => (await laptop.call('agents', 'worker')).length === 1)
    laptop.freeze()
    await until('the laptop to be given up', () => seed.peers().length === 1 && old.peers().length === 1)
    // Its connections close, so no leave notice waits in its sockets.
    await sleep(limits.failureTimeout)
    for (const node of [old, seed]) await node.stop({ drain: false })

    await using next = await createNode({ listen, limits })
    const events = record(next.events())
    laptop.thaw()
    await until('the laptop to return', () => next.agents('editor').length === 1)
    await until('it to drop the worker', async () => (await laptop.call('agents', 'worker')).length === 0)
    const joined = events.all.flatMap((event) => (event.kind === 'peer-joined' ? event.peer : []))
    assert.deepEqual(new Set(joined), new Set([laptop.peerId]))
  })

  it('a send to all from a host that wakes reaches an instance that was deployed meanwhile', async () => {
    await using seed = await createNode({ limits })
    const options = { bootstrap: addressesOf(seed), limits }
    await seed.agent('cache', { receive: () => {} })
    await using laptop = await hostProcess<Scripts>(script, options)
    await laptop.call('openSender')
    assert.equal(await laptop.call('sendToAll', 'cache'), 1)
    laptop.freeze()
    await until('the laptop to be given up', () => seed.peers().length === 0)
    await sleep(limits.failureTimeout)
    await using office = await createNode(options)
    await office.agent('cache', { receive: () => {} })
    await until('both instances to be known', () => seed.agents('cache').length === 2)
    const sending = laptop.call('sendToAll', 'cache')
    laptop.thaw()
    assert.equal(await sending, 2)
  })

  it('a send to all reaches a suspended host on its return', async () => {
    await using node = await createNode({ limits })
    await using host = await hostProcess<Scripts>(script, { bootstrap: addressesOf(node), limits })
    await host.call('receiver', 'cache')
    await node.agent('cache', { receive: () => {} })
    const admin = await node.agent('admin')
    await until('both instances to be known', () => node.agents('cache').length === 2)
    host.freeze()
    await until('the host to be declared dead', () => node.agents('cache').length === 1)
    const sending = admin.send('cache', 7, { to: 'all' })
    host.thaw()
    assert.equal((await sending).length, 2)
    assert.deepEqual(await host.call('received'), [7])
  })

  it('a send to all from a node that joins during the outage reaches a suspended host on its return', async () => {
    await using seed = await createNode({ limits })
    const options = { bootstrap: addressesOf(seed), limits }
    await using host = await hostProcess<Scripts>(script, options)
    await host.call('receiver', 'cache')
    await seed.agent('cache', { receive: () => {} })
    await until('both instances to be known', () => seed.agents('cache').length === 2)
    host.freeze()
    await until('the host to be declared dead', () => seed.agents('cache').length === 1)
    await using newcomer = await createNode(options)
    const admin = await newcomer.agent('admin')
    await assert.rejects(admin.send('cache', 6, { to: 'all', timeout: 1_000 }), { code: 'ERR_NO_RESPONDERS' })
    const sending = admin.send('cache', 7, { to: 'all' })
    host.thaw()
    assert.equal((await sending).length, 2)
    assert.deepEqual(await host.call('received'), [7])
  })

  it('the timeouts on blocked QUIC leave no circuit open once TCP has taken over', async () => {
    const quicAt = (port: number): string => `/ip4/127.0.0.1/udp/${port}/quic-v1`
    const spare = await udpSocket()
    const [tcpPort, udpPort] = [await freePort(), spare.address().port]
    spare.close()
    using tcp = await delayProxy(tcpPort, 50)
    using udp = await udpRelay(udpPort, 50)
    const bootstrap = [`127.0.0.1:${tcp.port}`]
    const listen = [`127.0.0.1:${tcpPort}`, quicAt(udpPort)]
    await using far = await createNode({ listen, announce: [...bootstrap, quicAt(udp.port)] })
    await far.agent('store', { receive: () => {}, handle: { get: () => 1 } })
    await using near = await createNode({ listen: [], transports: { quic: true }, bootstrap })
    await near.ready()
    const caller = await near.agent('caller')
    await until('QUIC to be chosen', async () => (await caller.send('store', 0)).transport === 'quic', 60_000)

    udp.block()
    const calls: Promise<string>[] = []
    let answers = 0
    while (answers < 80) {
      const call = caller.request('store', 0, { type: 'get' }).then(() => answers++)
      calls.push(
        call.then(
          () => 'ok',
          ({ code }) => code
        )
      )
      await sleep(100)
    }
    const outcomes = await Promise.all(calls)
    assert.deepEqual(new Set(outcomes.slice(outcomes.indexOf('ok'))), new Set(['ok']))
  })
})
