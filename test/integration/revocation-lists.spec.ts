import assert from 'node:assert/strict'
import { once } from 'node:events'
import { copyFile, mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'node:tls'
import { pemOfList, SeededCertificate } from '../../scripts/simulate/scenarios/revocation-lists/seeded-authority.ts'
import { createNode, type Node, type NodeEvent, type NodeOptions } from '../../src/index.ts'
import { within } from '../cli/phoenix.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { freePort } from '../kit/free-port.ts'
import { startPortMapper } from '../kit/port-mapper.ts'
import { needs } from '../kit/programs.ts'
import { collect, type Recording, record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

interface Host {
  node: Node
  events: Recording<NodeEvent>
}

interface HostOptions extends NodeOptions {
  issuer?: SeededCertificate
  /** The content of a file that `crl` names. */
  crl?: Buffer
}

describe('revocation lists in a mesh [slow]', () => {
  const root = new SeededCertificate('root')
  const EMPTY = root.list([], { number: 1 })
  const REMOVAL = root.list(['laptop'], { number: 2 })
  const nodes: Node[] = []
  let folder: Awaited<ReturnType<typeof temporaryFolder>>
  const at = (...parts: string[]): string => join(folder.path, ...parts)
  const give = (name: string, list: Buffer): Promise<void> => writeFile(at(name, 'ca.crl'), pemOfList(list))

  beforeEach(async () => {
    folder = await temporaryFolder()
  })
  afterEach(async () => {
    await Promise.all(nodes.splice(0).map((node) => node.stop({ drain: false })))
    await folder[Symbol.asyncDispose]()
  })

  /** Each host has its own folder, and an agent with its name. */
  async function start(name: string, through?: Host, given: HostOptions = {}): Promise<Host> {
    const { issuer = root, crl, ...options } = given
    await mkdir(at(name), { recursive: true })
    await writeFile(at(name, 'ca.crt'), root.cert)
    if (crl !== undefined) await give(name, crl)
    const { cert, key } = new SeededCertificate(name, issuer)
    const certificate = { cert, key, ca: at(name, 'ca.crt'), ...(crl && { crl: at(name, 'ca.crl') }) }
    const bootstrap = through?.node.multiaddrs.map(String) ?? []
    const security = { certificate, ...options.security }
    const node = await createNode({ name, bootstrap, logger: false, ...options, security, start: false })
    nodes.push(node)
    const events = record(node.events())
    await node.start()
    await node.agent(name, { handle: { ping: () => 'pong' } })
    return { node, events }
  }

  const joined = (...hosts: Host[]) =>
    until('the hosts to join', () => hosts.every(({ node }) => node.peers().length >= hosts.length - 1))
  const applied = ({ events }: Host) =>
    events.first((event) => event.kind === 'revocation-list-applied' && event.entries > 0)
  const told = ({ events }: Host) =>
    events.first((event) => event.kind === 'admission-refused' && event.reason === 'revoked')
  let callers = 0
  const ping = async ({ node }: Host, to: Host, timeout = 60_000) =>
    (await node.agent(`caller-${callers++}`)).request(to.node.name, null, { type: 'ping', timeout })

  async function assertRemoved(laptop: Host, ...members: Host[]): Promise<void> {
    await Promise.all(members.map(applied))
    for (const { node } of members)
      assert.deepEqual(
        node.libp2p.getConnections(laptop.node.peerId).filter(({ status }) => status === 'open'),
        []
      )
    await told(laptop)
    await Promise.all(members.map((member) => assert.rejects(ping(laptop, member, 500))))
  }

  for (const type of ['full-mesh', 'hyparview', 'tree', 'client-server'] as const)
    it(`remove an idle host from a ${type} overlay, and tell it why`, async () => {
      const overlay = type === 'tree' ? { type, fanout: 2 } : { type }
      const cloud = await start('cloud', undefined, {
        overlay: type === 'client-server' ? { type, server: true } : overlay
      })
      const office = await start('office', cloud, { overlay, crl: EMPTY })
      const shop = await start('shop', cloud, { overlay })
      const laptop = await start('laptop', cloud, { overlay })
      await joined(cloud, office, shop, laptop)
      await give('shop', REMOVAL)
      await assertRemoved(laptop, cloud, office, shop)
      await ping(office, shop)
    })

  it('tell a host that cannot dial the member', async () => {
    const laptop = await start('laptop')
    const office = await start('office', laptop, { listen: [] })
    await joined(laptop, office)
    await give('office', REMOVAL)
    await assertRemoved(laptop, office)
  })

  it('end the streams and calls of a relayed host in both directions', async () => {
    const cloud = await start('cloud')
    const office = await start('office', cloud, { listen: [] })
    const laptop = await start('laptop', cloud, { listen: [] })
    let running = 0
    const handle = {
      async *tokens() {
        running++
        try {
          for (;;) yield await sleep(20, 'token')
        } finally {
          running--
        }
      }
    }
    const [model, tool] = await Promise.all([
      office.node.agent('model', { handle }),
      laptop.node.agent('tool', { handle })
    ])
    await until('both agents', () => office.node.agents('tool').length + laptop.node.agents('model').length === 2)
    await ping(laptop, office)
    const streams = [tool.stream('model', null, { type: 'tokens' }), model.stream('tool', null, { type: 'tokens' })]
    const ended = Promise.all(streams.map((stream) => assert.rejects(collect(stream))))
    await until('both streams', () => running === 2)
    assert.equal(office.node.peers().find(({ name }) => name === 'laptop')?.transport, 'relay')
    await give('cloud', REMOVAL)
    await assertRemoved(laptop, cloud, office)
    await ended
    await until('the handlers to end', () => running === 0)
    for (const { events } of [office, laptop])
      assert.deepEqual(
        events.all.filter((event) => event.kind === 'peer-gone' && event.reason === 'timeout'),
        []
      )
  })

  it('reach a node that was away, and hold after it restarts alone with an older file', async () => {
    const cloud = await start('cloud', undefined, { crl: root.list(['laptop'], { number: 2, padding: 5_000 }) })
    const options = { dataDir: at('data'), crl: EMPTY }
    const before = await start('office', cloud, options)
    await applied(before)
    await Promise.all([cloud.node.stop(), before.node.stop()])
    const office = await start('office', undefined, options)
    await told(await start('laptop', office))
    assert.ok(office.events.all.every(({ kind }) => kind !== 'peer-joined'))
  })

  it('survive a file that is rolled back, and yield to a newer list that ends a suspension', async () => {
    const cloud = await start('cloud', undefined, { crl: REMOVAL })
    await give('cloud', EMPTY)
    await cloud.events.first(({ kind }) => kind === 'certificate-reloaded')
    const laptop = await start('laptop', cloud)
    await told(laptop)
    await give('cloud', root.list([], { number: 3 }))
    await joined(cloud, laptop)
  })

  it("revoke with an intermediate's delta list in DER, and refuse no peer that it does not cover", async () => {
    const issuer = new SeededCertificate('middle', root, { isAuthority: true })
    const cloud = await start('cloud')
    const office = await start('office', cloud)
    const laptop = await start('laptop', cloud, { issuer })
    await joined(cloud, office, laptop)
    await writeFile(at('cloud', 'ca.crl'), issuer.list(['laptop'], { number: 2, base: 1, point: 'a:east' }))
    await assertRemoved(laptop, cloud, office)
    const shop = await start('shop', office, { issuer })
    await joined(cloud, office, shop)
    await give('cloud', root.list(['middle']))
    await told(shop)
    await ping(cloud, office)
  })

  /** Checks that the gateway closes the laptop's open and new connections, and keeps another client's. */
  async function assertGatewayRefuses(transports: NonNullable<NodeOptions['transports']>, port: number): Promise<void> {
    const office = await start('office', await start('cloud'), { transports })
    const open = (name: string) => {
      const { cert, key } = new SeededCertificate(name, root)
      return connect({ host: '127.0.0.1', port, servername: 'office', ca: root.cert, cert, key })
        .on('error', () => {})
        .resume()
    }
    const refusals = (): number => office.events.all.filter(({ kind }) => kind === 'certificate-revoked').length
    const first = open('laptop')
    await once(first, 'secureConnect')
    await give('cloud', REMOVAL)
    await until('the open connection to close', () => first.closed && refusals() === 1)
    const shop = open('shop')
    await once(shop, 'secureConnect')
    const second = open('laptop')
    await until('the new connection to close', () => second.closed && refusals() === 2)
    assert.ok(!shop.closed)
    shop.destroy()
  }

  const { cert, key } = new SeededCertificate('office', root)
  const tls = { cert, key, ca: root.cert }

  it('apply to the HTTP gateway', async () => {
    const port = await freePort()
    await assertGatewayRefuses({ http2: { listen: `127.0.0.1:${port}`, mutual: true, ...tls } }, port)
  })

  needs('epmd').it('apply to the Erlang gateway', async () => {
    await using mapper = await startPortMapper()
    const port = await freePort()
    await assertGatewayRefuses(
      { erlang: { name: 'office@127.0.0.1', cookie: 'a secret', epmdPort: mapper.port, port, tls } },
      port
    )
  })

  it('work with the files of "Secure a mesh", and show in doctor', async () => {
    const certificates = (...args: string[]) => within(['certificates', ...args, '--folder', at('ca')], {})
    await certificates('create')
    await certificates('issue', '--roles', 'cloud', 'office', 'laptop')
    const filesOf = (name: string) => ({
      cert: at('ca', `${name}.crt`),
      key: at('ca', `${name}.key`),
      ca: at(name, 'certificates', 'ca.crt')
    })
    const copy = (file: string, name: string) => copyFile(at('ca', file), at(name, 'certificates', file))
    const hosts: Host[] = []
    for (const name of ['cloud', 'office', 'laptop']) {
      await mkdir(at(name, 'certificates'), { recursive: true })
      await copy('ca.crt', name)
      hosts.push(await start(name, hosts[0], { dataDir: at(name, 'data'), security: { certificate: filesOf(name) } }))
    }
    const doctor = async (name: string): Promise<string> => {
      const env = Object.entries(filesOf(name)).map(([option, file]) => [
        `PHOENIX_SECURITY_CERTIFICATE_${option.toUpperCase()}`,
        file
      ])
      return (await within(['doctor', '--data', at(name, 'data')], Object.fromEntries(env))).stdout
    }
    await joined(...hosts)
    assert.match(await doctor('office'), /revocation: no list is in force/)
    await writeFile(at('cloud', 'certificates', 'ca.crl'), pemOfList(REMOVAL))
    await hosts[0]!.events.first(({ kind }) => kind === 'revocation-list-refused')
    assert.match(await doctor('cloud'), /warning +revocation: .*ca\.crl .*not signed by a trusted authority/)

    assert.match((await certificates('revoke', filesOf('laptop').cert)).stderr, /ca\.crl to one running node/)
    await copy('ca.crl', 'cloud')
    await assertRemoved(hosts[2]!, hosts[0]!, hosts[1]!)
    assert.match(await doctor('office'), /ok +revocation: the list of CN=phoenix .* revokes 1 certificate/)
    await hosts[2]!.node.stop()
    await copy('ca.crl', 'laptop')
    assert.match(await doctor('laptop'), /failure +revocation: this node's certificate is revoked/)
  })
})
