import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import dns from 'node:dns'
import { once } from 'node:events'
import { appendFile } from 'node:fs/promises'
import { type AddressInfo, connect } from 'node:net'
import { pipeline } from 'node:stream'
import { mock } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { createServer } from 'node:tls'
import { fileURLToPath } from 'node:url'
import { inspect, promisify } from 'node:util'
import { createNode, type NodeOptions } from '../../../src/index.ts'
import { expandHostPort } from '../../../src/network/dialing/host-port.ts'
import { bundled } from '../../kit/bundled.ts'
import { authority, LOOPBACK } from '../../kit/certificates.ts'
import { delayProxy } from '../../kit/delay-proxy.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { freePort } from '../../kit/free-port.ts'
import { hostProcess } from '../../kit/host-process.ts'
import { Namespaces } from '../../kit/namespaces.ts'
import { needs } from '../../kit/programs.ts'
import { startNginx, startProxy } from '../../kit/proxies.ts'
import { Loopback, until } from '../loopback.ts'
import { assertEchoes, isolateProxySettings, portOf, trust, WS } from './helpers.ts'

const CLI = fileURLToPath(bundled(new URL('../../../src/cli/main.ts', import.meta.url)))

needs('nginx', 'tinyproxy', 'openssl').describe('WebSockets through nginx and a proxy [slow]', () => {
  const loopback = new Loopback()
  let servers: AsyncDisposableStack
  isolateProxySettings()
  beforeEach(() => {
    servers = new AsyncDisposableStack()
  })
  afterEach(() => loopback.stop().then(() => servers.disposeAsync()))

  async function behindNginx(options: NodeOptions = {}, { host = 'localhost', directives = '' } = {}) {
    const upstream = `127.0.0.1:${await freePort()}`
    const nginx = servers.use(await startNginx({ upstream, directives }))
    const url = `wss://${host}:${nginx.port}/phoenix`
    trust(nginx.caFile)
    const hub = servers.use(await createNode({ listen: [`ws://${upstream}`], announce: [url], ...options }))
    return { nginx, url, hub }
  }

  async function useProxy(...directives: string[]) {
    const proxy = servers.use(await startProxy({ directives }))
    process.env.HTTPS_PROXY = `127.0.0.1:${proxy.port}`
    return proxy
  }

  async function dial(url: string): Promise<string> {
    return (await loopback.start([])).host.dial(expandHostPort(url))
  }

  it('send the name in TLS and in Host, also from a host that resolves no names', async () => {
    const directives = 'if ($ssl_server_name != localhost) { return 421; } if ($host != localhost) { return 421; }'
    const { nginx, url, hub } = await behindNginx({}, { directives })
    const proxy = await useProxy('BasicAuth me secret')
    process.env.no_proxy = 'localhost'
    assert.equal(await dial(url), String(hub.peerId))
    assert.doesNotMatch(await proxy.log(), /CONNECT localhost/)
    Object.assign(process.env, { no_proxy: '', https_proxy: `http://me:secret@127.0.0.1:${proxy.port}` })
    const lookup = mock.method(dns, 'lookup', () => {})
    await using client = await createNode({ listen: [], bootstrap: url })
    await client.ready()
    await assertEchoes(client, hub, 5_000_000)
    assert.match(await proxy.log(), new RegExp(`CONNECT localhost:${nginx.port}`))
    assert.equal(lookup.mock.callCount(), 0)
  })

  it("name the reverse proxy's failure", async () => {
    const upstream = `127.0.0.1:${portOf((await loopback.start(WS)).multiaddrs()[0])}`
    const directives = `location /bare { proxy_pass http://${upstream}; }
      location /down { proxy_pass http://127.0.0.1:${await freePort()}; }
      location /moved { return 301 /phoenix; } location / { return 404; }`
    await using nginx = await startNginx({ upstream, directives, names: 'DNS:localhost' })
    const at = `localhost:${nginx.port}`
    await assert.rejects(dial(`wss://${at}/phoenix`), /invalid TLS certificate.*NODE_EXTRA_CA_CERTS/)
    trust(nginx.caFile)
    for (const [url, message] of [
      [`wss://${at}/other`, /other answered 404 Not Found; check .* path/],
      [`wss://${at}/down`, /502 Bad Gateway; check that the node/],
      [`wss://${at}/bare`, /426 .* Upgrade and Connection headers/],
      [`wss://${at}/moved`, /301 .* redirects to wss:\/\/localhost:\d+\/phoenix/],
      [`ws://${at}/phoenix`, /400 .* scheme/],
      [`wss://${upstream}`, /check the scheme/],
      [`wss://127.0.0.1:${nginx.port}/phoenix`, /invalid TLS certificate .*does not match/]
    ] as const) {
      await assert.rejects(dial(url), { code: 'ERR_PEER_UNREACHABLE', message })
    }
  })

  it("name the proxy's failure, without its credentials", async () => {
    const [open, closed] = [portOf((await loopback.start(WS)).multiaddrs()[0]), await freePort()]
    const { port } = await useProxy('BasicAuth me secret', `ConnectPort ${open}`, `ConnectPort ${closed}`)
    for (const [proxy, target, expected] of [
      [`127.0.0.1:${port}`, open, /in HTTPS_PROXY answered 407 .*user:password/],
      [`me:secret2@127.0.0.1:${port}`, open, /answered 40[17] .*check the user and password/],
      [`me:secret@127.0.0.1:${port}`, port, /answered 403 .*NO_PROXY/],
      [`me:secret@127.0.0.1:${port}`, closed, /answered 50\d .*can reach it/],
      [`me:secret@127.0.0.1:${closed}`, open, /the proxy .* refused the connection/]
    ] as const) {
      process.env.HTTPS_PROXY = proxy
      const error = inspect(await dial(`ws://localhost:${target}`).catch((thrown) => thrown), { depth: 9 })
      assert.match(error, expected)
      assert.doesNotMatch(error, new RegExp(`secret|${btoa('me:secret')}`))
    }
  })

  it('use a proxy that has TLS itself', async () => {
    const { ca, issue } = await authority()
    const { nginx, url, hub } = await behindNginx()
    const { port } = await useProxy()
    const front = createServer(await issue(LOOPBACK), (socket) =>
      pipeline(socket, connect(port, '127.0.0.1'), socket, () => {})
    )
    await once(servers.use(front).listen(0, '127.0.0.1'), 'listening')
    await appendFile(nginx.caFile, ca)
    process.env.HTTPS_PROXY = `https://localhost:${(front.address() as AddressInfo).port}`
    await using client = await createNode({ listen: [], bootstrap: url })
    await assertEchoes(client, hub, 1_000_000)
  })

  for (const options of [{ listen: [] }, { listen: [], nat: true }]) {
    it(`carry relayed connections with ${JSON.stringify(options)}`, async () => {
      const { url } = await behindNginx({ nat: true })
      await useProxy()
      await using a = await createNode({ ...options, bootstrap: url })
      await using b = await createNode({ ...options, bootstrap: url })
      await assertEchoes(a, b, 3_000_000)
      await until(() => b.multiaddrs.length > 0)
      const stranger = await loopback.start([])
      assert.equal(await stranger.host.dial(String(b.multiaddrs[0])), String(b.peerId))
      await until(() => b.libp2p.getConnections(stranger.peerId).length > 0)
      const ends = [stranger.libp2p.getConnections(b.libp2p.peerId), b.libp2p.getConnections(stranger.peerId)]
      assert.ok(ends.flat().every(({ direct }) => !direct))
    })
  }

  it("stay open beyond nginx's idle timeout and through a reload", async () => {
    const upstream = `127.0.0.1:${portOf((await loopback.start(WS)).multiaddrs()[0])}`
    await using nginx = await startNginx({ upstream, directives: 'proxy_read_timeout 2s;' })
    trust(nginx.caFile)
    const { host, libp2p } = await loopback.start([], { webSocketKeepAlive: 200 })
    await host.dial(expandHostPort(`wss://localhost:${nginx.port}/phoenix`))
    const [connection] = libp2p.getConnections()
    nginx.reload()
    await sleep(5_000)
    assert.equal(connection?.status, 'open')
  })

  for (const stopped of ['nginx', 'the proxy']) {
    it(`keep calls in both directions while ${stopped} refuses connections`, async () => {
      const { nginx, url, hub } = await behindNginx({}, { host: '127.0.0.1' })
      const server = stopped === 'nginx' ? nginx : await useProxy()
      // The hub sees the client on loopback, where the client's own address is closed.
      await using client = await createNode({ announce: [`127.0.0.1:${await freePort()}`], bootstrap: url })
      const release = Promise.withResolvers<string>()
      const wait = mock.fn(() => release.promise)
      const agents = [await hub.agent('a0', { handle: { wait } }), await client.agent('a1', { handle: { wait } })]
      await client.ready()
      const replies = agents.map((agent, i) =>
        agent.request(`a${1 - i}`, 0, { type: 'wait', timeout: 50_000 }).then(({ data }) => data, String)
      )
      await until(() => wait.mock.callCount() === 2)
      await server.stop()
      await sleep(7_000)
      await server.start()
      release.resolve('done')
      assert.deepEqual(await Promise.all(replies), ['done', 'done'])
      assert.equal(wait.mock.callCount(), 2)
    })
  }

  it("apply the lists to the client's address and to nginx's", async () => {
    const { host, gate } = await loopback.start(WS)
    await using nginx = await startNginx({ upstream: `127.0.0.1:${portOf(host.addresses()[0])}` })
    trust(nginx.caFile)
    const url = `wss://127.0.0.1:${nginx.port}/phoenix`
    await useProxy('Bind 127.0.0.5')
    for (const rules of [{ deny: ['127.0.0.5'] }, { allow: ['127.0.0.1'] }, { allow: ['127.0.0.5', host.peer] }]) {
      gate!.use({ unlimited: ['127.0.0.1'], deny: [], allow: ['127.0.0.1', '127.0.0.5'] })
      const client = await loopback.start([])
      await client.host.dial(expandHostPort(url))
      await until(() => host.connected().includes(client.host.peer))
      gate!.use({ unlimited: ['127.0.0.1'], deny: [], ...rules })
      assert.deepEqual(host.connections(client.host.peer), [])
      await client.host.stop()
    }
  })

  it("wait for a slow lookup of the proxy's name", async () => {
    const { url, hub } = await behindNginx()
    process.env.HTTPS_PROXY = `localhost:${(await useProxy()).port}`
    const { lookup } = dns
    mock.method(dns, 'lookup', (...args: unknown[]) => setTimeout(() => Reflect.apply(lookup, dns, args), 600))
    const { host } = await loopback.start([], { addressDialTimeout: 300 })
    assert.equal(await host.dial(expandHostPort(url)), String(hub.peerId))
  })

  it('join and transfer at 256 kbit/s with a round trip of 600 ms', async () => {
    const { url, hub } = await behindNginx()
    const link = servers.use(await delayProxy((await useProxy()).port, 300, 32_000))
    process.env.HTTPS_PROXY = `127.0.0.1:${link.port}`
    await using client = await createNode({ listen: [], bootstrap: url })
    await client.ready()
    await assertEchoes(client, hub, 200_000)
  })

  needs('ip').it('let the CLI reach a node to which only the proxy has a route', async function () {
    if (!(await Namespaces.allowed())) this.skip()
    await using spaces = new Namespaces()
    await using folder = await temporaryFolder()
    for (const place of ['office', 'proxy', 'cloud']) await spaces.add(place)
    for (const [place, net] of [
      ['office', '10.0.0'],
      ['cloud', '55.0.0']
    ] as const) {
      await spaces.addSwitch(`${place}-lan`)
      await spaces.plug(place, 'eth0', `${net}.1/24`, `${place}-lan`)
      await spaces.plug('proxy', place, `${net}.2/24`, `${place}-lan`)
    }
    const [url, namespace] = ['wss://55.0.0.1/phoenix', spaces.nameOf('cloud')]
    await using nginx = await startNginx({ namespace, port: 443, upstream: '127.0.0.1:4002', names: 'IP:55.0.0.1' })
    await using _proxy = await startProxy({
      namespace: spaces.nameOf('proxy'),
      port: 3128,
      directives: ['ConnectPort 443']
    })
    const options = { name: 'cloud', listen: ['ws://0.0.0.0:4002'], announce: [url] }
    await using _hub = await hostProcess(new URL('../../kit/script.ts', import.meta.url), options, undefined, namespace)
    const phoenix = async (command: string, address: string, HTTPS_PROXY = '10.0.0.2:3128'): Promise<string> => {
      const env = { ...process.env, HTTPS_PROXY, NODE_EXTRA_CA_CERTS: nginx.caFile }
      const args = ['netns', 'exec', spaces.nameOf('office'), process.execPath, CLI, command, '--bootstrap', address]
      return (await promisify(execFile)('ip', args, { env, cwd: folder.path }).catch((failed) => failed)).stdout
    }
    assert.match(await phoenix('peers', url), /cloud/)
    assert.match(await phoenix('doctor', `${url},ws://55.0.0.1:4002`), /answers as.*HTTPS_PROXY answered 403/s)
    // The proxy's machine forwards no packets, so a direct connection gets no answer.
    await spaces.sysctl('proxy', 'net.ipv4.ip_forward', 0)
    await spaces.ip('office', 'route add default via 10.0.0.2')
    assert.match(await phoenix('doctor', url, ''), /did not accept a connection.*HTTPS_PROXY/s)
  })
})
