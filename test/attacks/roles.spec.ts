import assert from 'node:assert/strict'
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { lpStream } from '@libp2p/utils'
import { decodeVerdict, encodeBundle } from '../../protocols/roles/codec.ts'
import { ADMISSION } from '../../protocols/roles/constants.ts'
import { createNode, type Node, type NodeOptions } from '../../src/index.ts'
import { loadIdentity, seedOf } from '../../src/network/crypto/identity.ts'
import { HostKey } from '../../src/security/keys/host-key.ts'
import { createProof } from '../../src/security/roles/proofs.ts'
import { CertificateAuthority } from '../../src/system/tls/certificate-authority.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { meshOf } from '../kit/mesh.ts'
import { RawPeer } from '../kit/raw-peer.ts'
import { record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

const authority = [
  { effect: 'allow', action: 'host', from: 'ledger', to: 'books' },
  { effect: 'allow', action: 'host', from: 'guest', to: '*' },
  { effect: 'allow', action: 'request', from: 'api', to: 'books' }
] as const

async function newAuthority() {
  const folder = await temporaryFolder()
  const issuer = await CertificateAuthority.create(folder.path, 'phoenix', 2)
  const trust = { ca: join(folder.path, 'ca.crt'), crl: join(folder.path, 'ca.crl') }
  const role = async (name: string, days = 1) => ({ ...(await issuer.issue(name, [name], days)), ...trust })
  return { ...folder, issuer, role }
}

function as(certificate: NonNullable<NodeOptions['security']>['certificate']): NodeOptions {
  return { authority, security: { certificate } }
}

async function assertRefused(node: Node, reason: string): Promise<void> {
  const event = await record(node.events()).first(({ kind }) => kind === 'admission-refused')
  assert.equal('reason' in event && event.reason, reason)
}

describe('roles from certificates [slow]', () => {
  for (const listen of ['/ip4/127.0.0.1/tcp/0', '/ip4/127.0.0.1/udp/0/quic-v1']) {
    it(`give rights to a role, and none to an agent of its name, on ${listen}`, async () => {
      await using ca = await newAuthority()
      const node = async (role: string) => ({ ...as(await ca.role(role)), listen: [listen] })
      await using mesh = await meshOf(await node('ledger'), await node('api'), await node('guest'))
      const [ledger, api, guest] = mesh.nodes
      await ledger.agent('books', { handle: { read: () => 120 } })
      assert.equal((await (await api.agent('anyone')).request('books', {}, { type: 'read' })).data, 120)
      guest.authority.use([])
      await assert.rejects((await guest.agent('api')).request('books', {}, { type: 'read' }), { code: 'ERR_FORBIDDEN' })
    })
  }

  it('tell a peer without a certificate, or with one from the wrong CA, why it gets nothing', async () => {
    await using ca = await newAuthority()
    await using other = await newAuthority()
    await using ledger = await createNode(as(await ca.role('ledger')))
    const { cert, key } = await other.role('api')
    for (const [certificate, reason, message] of [
      [undefined, 'missing', /no certificate/],
      [{ cert, key }, 'untrusted', /wrong CA/]
    ] as const) {
      await using outsider = await createNode({ ...as(certificate), bootstrap: ledger.multiaddrs })
      await assertRefused(outsider, reason)
      await assert.rejects(outsider.ready({ timeout: 100 }), { message })
      assert.deepEqual([outsider.peers(), ledger.peers(), ledger.libp2p.getConnections()], [[], [], []])
    }
  })

  it('refuse a copied proof, also if it is relabelled', async () => {
    await using ca = await newAuthority()
    await using ledger = await createNode(as(await ca.role('ledger')))
    const { cert, key } = await ca.role('api')
    const chain = [new X509Certificate(await readFile(cert)).raw]
    const victim = await loadIdentity(undefined)
    const proof = createProof(victim.peer, new HostKey(seedOf(victim)), chain, createPrivateKey(await readFile(key)), 1)
    const thief = await loadIdentity(undefined)
    for (const peer of [victim.peer, thief.peer]) {
      const verdict = Promise.withResolvers<unknown>()
      const show = (components: { registrar: Pick<Node['libp2p'], 'handle'> }) =>
        components.registrar.handle(ADMISSION, async (stream) => {
          const frames = lpStream(stream)
          await frames.write(encodeBundle({ chains: [chain], proofs: [{ ...proof, peer }] }))
          verdict.resolve(decodeVerdict((await frames.read()).slice()))
        })
      await using _raw = await RawPeer.to(String(ledger.multiaddrs[0]), { show } as never, thief.privateKey)
      assert.equal(await verdict.promise, 'invalid')
    }
  })

  it('survive a renewal, and end with a revocation', async () => {
    await using ca = await newAuthority()
    const certificate = await ca.role('api')
    await using mesh = await meshOf(as(await ca.role('ledger')), as(certificate))
    const [ledger, api] = mesh.nodes
    const events = record(api.events())
    await ledger.agent('books', { handle: { read: () => 120 } })
    await ca.role('api')
    await events.first(({ kind }) => kind === 'certificate-reloaded')
    assert.equal((await (await api.agent('anyone')).request('books', {}, { type: 'read' })).data, 120)
    const refused = assertRefused(api, 'revoked')
    await ca.issuer.revoke(certificate.cert)
    await refused
    await events.first(({ kind }) => kind === 'certificate-invalid')
    await until('the ledger to drop the member', () => ledger.peers().length === 0)
    await assert.rejects(createNode(as(certificate)), { code: 'ERR_CONFIG', message: /revoked/ })
  })

  it('end when the certificate expires', async () => {
    await using ca = await newAuthority()
    await using ledger = await createNode(as(await ca.role('ledger')))
    await using api = await createNode({ ...as(await ca.role('api', 6 / 86_400)), bootstrap: ledger.multiaddrs })
    await assertRefused(api, 'expired')
  })

  it('are not given to the peers that the transitional mode admits', async () => {
    await using ca = await newAuthority()
    await using mesh = await meshOf(as({ ...(await ca.role('ledger')), transitional: true }), {})
    await mesh.nodes[0].agent('books', { handle: { read: () => 120 } })
    await assert.rejects((await mesh.nodes[1].agent('api')).request('books', {}, { type: 'read' }), {
      code: 'ERR_FORBIDDEN'
    })
  })
})
