import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { noise } from '@chainsafe/libp2p-noise'
import { identify } from '@libp2p/identify'
import { ping } from '@libp2p/ping'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { createLibp2p } from 'libp2p'
import { encodeVersion, PROTOCOL_LEVEL, RELEASE } from '../../protocols/level.ts'
import { COMMITS, releaseRoot } from '../../scripts/release.ts'
import { createNode } from '../../src/index.ts'
import { gossip } from '../../src/network/broadcast.ts'
import { defaultHostLimits } from '../../src/network/limits.ts'
import { Phoenix, within } from '../cli/phoenix.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'
import { ROOT } from '../kit/project.ts'
import { nameLevel } from '../kit/raw-peer.ts'
import { record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

const listen = ['/ip4/127.0.0.1/tcp/0']
const OVERLAY = '/phoenix/overlay/1.0.0/control'
const NEXT = encodeVersion({ level: PROTOCOL_LEVEL + 1, release: '9.1.0' })
const STEP = 'stop all nodes, back up their data folders, install the same release on every node and Python worker'

function namesBoth(text: string, theirs: string) {
  for (const part of [`runs phoenix-mesh ${theirs}`, `runs ${RELEASE} (protocol level ${PROTOCOL_LEVEL})`, STEP])
    assert.ok(text.includes(part), text)
  return true
}

function refusalOf(theirs: string) {
  return (error) => {
    assert.equal(error.code, 'ERR_INCOMPATIBLE', error.message)
    return namesBoth(error.message, theirs)
  }
}

async function plainHost() {
  const libp2p = await createLibp2p({
    addresses: { listen },
    transports: [tcp()],
    connectionEncrypters: [noise()],
    streamMuxers: [yamux()],
    services: { identify: identify(), ping: ping(), gossip: gossip(defaultHostLimits, () => 0) }
  })
  return { libp2p, address: String(libp2p.getMultiaddrs()[0]), [Symbol.asyncDispose]: async () => libp2p.stop() }
}

/** A host that accepts membership streams, and counts the bytes that arrive on them. */
async function otherNode(answer: Uint8Array) {
  const host = { ...(await plainHost()), received: 0 }
  await nameLevel(host.libp2p, answer)
  await host.libp2p.handle(OVERLAY, (stream) =>
    stream.addEventListener('message', ({ data }) => (host.received += data.byteLength))
  )
  return host
}

describe('the protocol level', () => {
  it("names the package's version [fast]", () => {
    assert.equal(RELEASE, JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')).version)
  })

  it('keeps a node out of a mesh of another level, and sends it nothing [fast]', async () => {
    await using other = await otherNode(NEXT)
    await using node = await createNode({ bootstrap: [other.address], logger: false })
    await assert.rejects(node.ready(), refusalOf('9.1.0 (protocol level 2)'))
    assert.equal(other.received, 0)
  })

  it('admits another release of the same level', async () => {
    await using other = await otherNode(encodeVersion({ level: PROTOCOL_LEVEL, release: '9.1.0' }))
    await using _node = await createNode({ bootstrap: [other.address], logger: false })
    await until('membership traffic', () => other.received > 0)
  })

  it('keeps an unreadable release out of messages, and sends that peer nothing', async () => {
    await using other = await otherNode(Buffer.from(`${PROTOCOL_LEVEL} \u001b[2J`))
    await using node = await createNode({ bootstrap: [other.address], logger: false })
    await assert.rejects(node.ready({ timeout: 500 }), (error) => !error.message.includes('\u001b'))
    assert.equal(other.received, 0)
  })

  it('joins through another bootstrap peer of its own level', async () => {
    await using other = await otherNode(NEXT)
    await using seed = await createNode({ listen, logger: false })
    await using node = await createNode({ bootstrap: [other.address, String(seed.multiaddrs[0])], logger: false })
    await node.ready()
    assert.deepEqual(
      node.peers().map(({ name }) => name),
      [seed.name]
    )
  })

  it('keeps the connection of a plain libp2p host, but exchanges no broadcasts with it', async () => {
    await using node = await createNode({ listen, logger: false })
    await using plain = await plainHost()
    const connection = await plain.libp2p.dial(node.multiaddrs[0])
    const stream = await connection.newStream(plain.libp2p.services.gossip.protocols)
    await until('the reset of the stream', () => stream.status === 'reset')
    await plain.libp2p.services.ping.ping(node.peerId)
    assert.equal(connection.status, 'open')
  })
})

needs('git', 'tar').describe('a node of 0.5.0 [slow]', () => {
  const OLD = '0.5.0 or earlier (protocol level 0)'
  const oldNode = async (options) =>
    (await importRelease(releaseRoot(COMMITS['0.5.0']))).createNode({ logger: false, ...options })

  for (const [transport, options] of [
    ['TCP', { listen }],
    ['WebSockets', { listen: ['/ip4/127.0.0.1/tcp/0/ws'] }],
    ['QUIC', { listen: ['/ip4/127.0.0.1/udp/0/quic-v1'], transports: { quic: true } }]
  ] as const) {
    it(`is refused as a bootstrap peer over ${transport}`, async () => {
      await using old = await oldNode(options)
      await using node = await createNode({ ...options, bootstrap: [String(old.multiaddrs[0])], logger: false })
      await assert.rejects(node.ready(), refusalOf(OLD))
      assert.deepEqual([node.peers(), old.peers()], [[], []])
    })
  }

  it('is refused when it dials, and joins once it is upgraded', async () => {
    await using folder = await temporaryFolder()
    await using seed = await createNode({ listen, logger: false })
    const events = record(seed.events())
    const options = { dataDir: folder.path, bootstrap: [String(seed.multiaddrs[0])], logger: false }
    await using old = await oldNode(options)
    refusalOf(OLD)(await events.first(({ kind }) => kind === 'refused'))
    assert.deepEqual([seed.peers(), old.peers()], [[], []])
    await old.stop()
    await using upgraded = await createNode(options)
    await Promise.all([upgraded.ready(), seed.ready()])
    assert.ok(upgraded.peerId.equals(old.peerId))
  })

  it('is refused as an issuer, and the ticket works after its upgrade', async () => {
    await using folder = await temporaryFolder()
    const [cloud, laptop] = [join(folder.path, 'cloud'), join(folder.path, 'laptop')]
    await using old = await oldNode({ listen, dataDir: cloud, createMesh: true })
    const { ticket } = await old.hosts.invite()
    const sameAddress = [String(old.multiaddrs[0]).split('/p2p/')[0]]
    await assert.rejects(createNode({ dataDir: laptop, join: ticket, logger: false }), refusalOf(OLD))
    await old.stop()
    await using _issuer = await createNode({ listen: sameAddress, dataDir: cloud, logger: false })
    await using host = await createNode({ dataDir: laptop, join: ticket, logger: false })
    await host.ready()
  })

  it('is named as the reason why an upgraded voter has no quorum', async () => {
    await using folder = await temporaryFolder()
    const voter = (name: string) => ({ listen, dataDir: join(folder.path, name), controlPlane: { expect: 3 } })
    await using first = await oldNode(voter('first'))
    const bootstrap = [String(first.multiaddrs[0])]
    await using _second = await oldNode({ ...voter('second'), bootstrap })
    await using _third = await oldNode({ ...voter('third'), bootstrap })
    await first.jobs.counts({ timeout: 60_000 })
    await first.stop()
    await using upgraded = await createNode({
      ...voter('first'),
      listen: [bootstrap[0].split('/p2p/')[0]],
      logger: false
    })
    await record(upgraded.events()).first(({ kind }) => kind === 'refused')
    await assert.rejects(upgraded.jobs.counts({ timeout: 500 }), ({ code, message }) => {
      assert.equal(code, 'ERR_NO_QUORUM')
      assert.doesNotMatch(message, /recover/)
      return namesBoth(message, OLD)
    })
  })

  it('makes each command fail with the upgrade step', async () => {
    await using folder = await temporaryFolder()
    const dataDir = join(folder.path, 'old')
    await using old = await oldNode({ listen, dataDir })
    const bootstrap = ['--bootstrap', String(old.multiaddrs[0])]
    const results = [
      await new Phoenix(['start', ...bootstrap, '--data', 'new'], { cwd: folder.path }).ended,
      await within(['peers', ...bootstrap]),
      await within(['peers', '--data', dataDir]),
      await within(['doctor', ...bootstrap, '--data', join(folder.path, 'new')])
    ]
    for (const { code, stdout, stderr } of results) {
      assert.notEqual(code, 0)
      namesBoth(stdout + stderr, OLD)
    }
  })
})
