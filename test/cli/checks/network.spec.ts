import assert from 'node:assert/strict'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { bootstrap, ports, reachability } from '../../../src/cli/checks/network.ts'
import { resolveConfig } from '../../../src/node/config/config.ts'
import { serveControl } from '../../../src/system/control/server.ts'
import { temporaryFolder } from '../../kit/folder.ts'

const signal = new AbortController().signal

/** Binds a UDP port whose TCP port is free. It is below the ephemeral range, from which parallel tests get theirs. */
async function bindUdpOnly() {
  for (let port = 21_000; port < 22_000; port++) {
    const udp = createSocket('udp4').bind(port, '127.0.0.1')
    const tcp = createServer().listen(port, '127.0.0.1')
    const bound = await Promise.allSettled([once(udp, 'listening'), once(tcp, 'listening')])
    await new Promise((resolve) => tcp.close(resolve))
    if (bound.every(({ status }) => status === 'fulfilled')) return udp
    udp.close()
  }
  assert.fail('No port from 21,000 to 21,999 is free.')
}

describe('doctor: network checks', () => {
  it('distinguishes used and free UDP ports', async () => {
    const taken = await bindUdpOnly()
    const { port } = taken.address()
    const listen = [`/ip4/127.0.0.1/udp/${port}/quic-v1`, `/ip4/127.0.0.1/tcp/${port}`]
    const found = await ports(resolveConfig({ listen }), signal)
    taken.close()
    assert.deepEqual(
      found.map(({ status }) => status),
      ['failure', 'ok']
    )
    assert.match(found[0]!.remedy, /ss -lunp/)
  })

  it('reports the bootstrap addresses of the running node if the command has none', async () => {
    await using folder = await temporaryFolder()
    const config = resolveConfig({ dataDir: folder.path })
    const findingFor = async (addresses: string[], peers: object[]) => {
      await using _ = await serveControl(folder.path, { info: () => ({ bootstrap: addresses }), peers: () => peers })
      const [finding] = await bootstrap(config, signal)
      return `${finding!.status}: ${finding!.found}`
    }
    assert.match(await findingFor([], []), /^ok: none: this node is the first/)
    assert.match(await findingFor(['peers.txt'], [{}]), /^ok: .*started with peers\.txt and sees 1 other node$/)
    assert.match(await findingFor(['peers.txt'], []), /^warning: .*sees 0 other nodes$/)
  })

  it('reports the reachability of the running node, if known', async () => {
    await using folder = await temporaryFolder()
    const config = resolveConfig({ dataDir: folder.path })
    const toldOf = async (known: unknown) => {
      await using _ = await serveControl(folder.path, { info: () => ({ multiaddrs: [], reachability: known }) })
      return (await reachability(config, signal)).map(({ status, found }) => `${status}: ${found}`)
    }
    assert.deepEqual(await reachability(config, signal), [])
    assert.deepEqual(await toldOf(undefined), [])
    assert.deepEqual(await toldOf({ reachable: true, addresses: ['/ip4/55.0.0.1/tcp/4001'] }), [
      'ok: peers can dial this node at /ip4/55.0.0.1/tcp/4001'
    ])
    assert.match((await toldOf({ reachable: false, addresses: [] })).join(), /^warning: no peer could dial/)
  })
})
