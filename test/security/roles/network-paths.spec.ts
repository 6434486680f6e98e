import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { lpStream } from '@libp2p/utils'
import { webSockets } from '@libp2p/websockets'
import { KAD_PROTOCOL } from '../../../protocols/directory/constants.ts'
import { encodeBundle } from '../../../protocols/roles/codec.ts'
import { ADMISSION } from '../../../protocols/roles/constants.ts'
import { createNode, type Node, type NodeOptions } from '../../../src/index.ts'
import { SMALL } from '../../kit/full-mailbox.ts'
import { RawPeer } from '../../kit/raw-peer.ts'
import { record } from '../../kit/record.ts'
import { issueRoles, type RoleIssuer } from '../../kit/roles.ts'
import { until } from '../../kit/until.ts'

const RULES = [
  { effect: 'allow', action: 'host', from: 'ledger', to: 'books' },
  { effect: 'allow', action: 'host', from: 'api', to: 'shop' },
  { effect: 'allow', action: 'host', from: 'hub', to: 'relief' },
  { effect: 'allow', action: 'send', from: 'api', to: 'books' },
  { effect: 'allow', action: 'send', from: 'books', to: 'relief' },
  { effect: 'allow', action: 'request', from: 'api', to: 'books' },
  { effect: 'allow', action: 'publish', from: 'api', to: 'orders' },
  { effect: 'allow', action: 'subscribe', from: '*', to: 'orders' }
] as const

describe('roles on each network path', () => {
  let roles: RoleIssuer
  const nodes: Node[] = []

  before(async () => {
    roles = await issueRoles(['api', 'ledger', 'hub'], RULES)
  })
  afterEach(() => Promise.all(nodes.splice(0).map((node) => node.stop({ drain: false }))))
  after(() => roles[Symbol.asyncDispose]())

  async function start(options: NodeOptions): Promise<Node> {
    const node = await createNode(options)
    nodes.push(node)
    return node
  }

  /** Checks that the ledger serves the role api and refuses a node without a certificate. */
  async function assertGuarded(ledger: Node, options: NodeOptions, transport: string): Promise<void> {
    await ledger.agent('books', { handle: { read: () => 120 } })
    const api = await start({ ...roles.as('api'), ...options })
    await api.ready({ timeout: 60_000 })
    const reply = await (await api.agent('shop')).request('books', {}, { type: 'read', timeout: 60_000 })
    assert.equal(reply.data, 120)
    assert.equal(ledger.peers().find(({ peerId }) => peerId === String(api.peerId))?.transport, transport)
    await api.stop({ drain: false })
    const outsider = await start(options)
    await record(outsider.events()).first(
      (event) => event.kind === 'admission-refused' && event.peer === String(ledger.peerId)
    )
    await assert.rejects((await outsider.agent('shop')).request('books', {}, { type: 'read', timeout: 500 }))
    assert.deepEqual(ledger.libp2p.getConnections(outsider.peerId), [])
    assert.ok(ledger.peers().every(({ peerId }) => peerId !== String(outsider.peerId)))
    // A relay in transitional mode shares its own view of the members.
    if (transport !== 'relay') assert.deepEqual(outsider.peers(), [])
  }

  it('are checked over WebSockets', async () => {
    const options = {
      listen: ['/ip4/127.0.0.1/tcp/0/ws'],
      transports: { tcp: false },
      libp2p: { transports: [webSockets()] }
    }
    const ledger = await start({ ...roles.as('ledger'), ...options })
    await assertGuarded(ledger, { ...options, bootstrap: ledger.multiaddrs }, 'ws')
  })

  it('are checked through a relay that admits everyone [slow]', async () => {
    const relay = await start(roles.as('hub', true))
    const ledger = await start({ ...roles.as('ledger'), listen: [], bootstrap: relay.multiaddrs })
    await until('a reservation', () => ledger.multiaddrs.length > 0)
    await assertGuarded(ledger, { listen: [], bootstrap: ledger.multiaddrs }, 'relay')
  })

  const BROADCASTS: Record<string, NodeOptions> = {
    gossipsub: { overlay: { type: 'full-mesh' }, limits: { directFanout: 0 } },
    Plumtree: { overlay: { type: 'hyparview' }, limits: { directFanout: 0 } },
    'Plumtree, beyond the membership view': { overlay: { type: 'hyparview' }, limits: { directFanout: 0, members: 1 } }
  }
  for (const [name, options] of Object.entries(BROADCASTS)) {
    it(`let a publication reach an unconnected subscriber by ${name} [slow]`, async () => {
      const hub = await start({ ...roles.as('hub'), ...options, limits: { directFanout: 0 } })
      // Gossipsub forwards only the topics that a node subscribes to.
      record((await hub.agent('relay')).subscribe('orders', { delivery: 'at-most-once' }))
      const joining = { ...options, bootstrap: hub.multiaddrs }
      const api = await start({ ...roles.as('api'), ...joining })
      await api.ready({ timeout: 60_000 })
      const security = { ...roles.as('ledger').security, connections: { deny: [String(api.peerId)] } }
      const ledger = await start({ ...roles.as('ledger'), ...joining, security })
      await ledger.ready({ timeout: 60_000 })
      const events = record(ledger.events())
      const orders = record((await ledger.agent('audit')).subscribe('orders', { delivery: 'at-most-once' }))
      const shop = await api.agent('shop')
      await until('a publication', async () => {
        await shop.publish('orders', 1)
        return orders.all.length > 0
      })
      assert.deepEqual(ledger.libp2p.getConnections(api.peerId), [])
      assert.doesNotMatch(JSON.stringify(events.all), /"action":"publish"|uncertified/)
      if (options.limits?.members === 1)
        assert.deepEqual(
          ledger.peers().map(({ peerId }) => peerId),
          [String(hub.peerId)]
        )
    })
  }

  it("keep libp2p's own protocols from a peer without a certificate", async () => {
    const wanted = ['/ipfs/id/1.0.0', KAD_PROTOCOL, '/meshsub/1.2.0', '/libp2p/circuit/relay/0.2.0/hop']
    /** Opens each protocol before it answers the request for its proof. Returns those that reached their handler. */
    const served = async (transitional: boolean): Promise<Set<string>> => {
      const node = await start(roles.as('hub', transitional))
      const reached = new Set<string>()
      for (const protocol of wanted) {
        assert.ok(node.libp2p.getProtocols().includes(protocol), protocol)
        await node.libp2p.handle(protocol, () => void reached.add(protocol), { force: true })
      }
      const opened = Promise.withResolvers<void>()
      const show = (components: { registrar: Pick<Node['libp2p'], 'handle'> }) =>
        components.registrar.handle(ADMISSION, async (stream) => {
          await opened.promise
          const frames = lpStream(stream)
          await frames.write(encodeBundle({ chains: [], proofs: [] }))
          await frames.read()
          await stream.close()
        })
      await using raw = await RawPeer.to(String(node.multiaddrs[0]), { show, identify: () => ({}) } as never)
      await Promise.all(wanted.map((protocol) => raw.open(protocol)))
      opened.resolve()
      await until('the verdict', () => wanted.length === reached.size || raw.connection.status !== 'open')
      return reached
    }
    assert.deepEqual(await served(true), new Set(wanted))
    assert.deepEqual(await served(false), new Set())
  })

  it('bind the name under which an agent redirects messages', async () => {
    const hub = await start(roles.as('hub'))
    const ledger = await start({ ...roles.as('ledger'), bootstrap: hub.multiaddrs })
    const api = await start({ ...roles.as('api'), bootstrap: hub.multiaddrs })
    const redirected = Promise.withResolvers<void>()
    await hub.agent('relief', { receive: () => redirected.resolve() })
    await until('the relief', () => ledger.agents('relief').length > 0)
    await ledger.agent('books', {
      receive: () => redirected.promise,
      overflow: 'redirect',
      redirect: 'relief',
      ...SMALL
    })
    await until('the books', () => api.agents('books').length > 0)
    const shop = await api.agent('shop')
    await Promise.all(Array.from({ length: 50 }, (_, i) => shop.send('books', i)))
    await redirected.promise
  })

  it('are counted, with the expiry, in the metrics', async () => {
    const ledger = await start(roles.as('ledger', true))
    const samples = (name: string) => ledger.metrics().find((metric) => metric.name === name)!.values
    const { validTo } = new X509Certificate(await readFile(join(roles.path, 'ledger.crt')))
    assert.deepEqual(samples('phoenix_certificate_expiry_timestamp_seconds'), [
      { labels: { key: 'security.certificate.cert' }, value: Date.parse(validTo) / 1_000 }
    ])
    const uncertified = (): number => samples('phoenix_uncertified_peers')[0]!.value
    await (await start({ ...roles.as('api'), bootstrap: ledger.multiaddrs })).ready({ timeout: 60_000 })
    assert.equal(uncertified(), 0)
    const outsider = await start({ bootstrap: ledger.multiaddrs })
    await until('the uncertified peer', () => uncertified() === 1)
    await outsider.stop()
    await until('its departure', () => uncertified() === 0)
  })
})
