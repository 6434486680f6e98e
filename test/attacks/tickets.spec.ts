import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { lpStream } from '@libp2p/utils'
import { decodeReply, decodeTicket, encodeRequest, encodeTicket } from '../../protocols/invitations/codec.ts'
import { INVITATIONS } from '../../protocols/invitations/constants.ts'
import { ADMISSION } from '../../protocols/roles/constants.ts'
import { createNode } from '../../src/index.ts'
import { RawPeer } from '../kit/raw-peer.ts'
import { record } from '../kit/record.ts'
import { ticketMesh } from '../security/hosts/kit.ts'

const GUESS = encodeRequest({ kind: 'certify', secret: new Uint8Array(16), name: 'x', hasFolder: false })

/** Never answers the admission, so that its connection stays open. */
const strangerAt = (node) =>
  RawPeer.to(String(node.multiaddrs[0]), {
    stall: ({ registrar }) => ({ start: () => registrar.handle(ADMISSION, () => {}), stop: () => {} })
  })

async function call(stranger: RawPeer, request: Uint8Array) {
  const frames = lpStream(await stranger.open(INVITATIONS))
  await frames.write(request)
  return decodeReply((await frames.read()).slice())
}

describe('a stranger at a mesh with tickets [slow]', () => {
  it("gets no secret by answering at the issuer's address", async () => {
    await using mesh = await ticketMesh()
    await using impostor = await createNode({ logger: false })
    let calls = 0
    await impostor.libp2p.handle(INVITATIONS, () => void calls++)
    const addresses = impostor.multiaddrs.map((address) => String(address).split('/p2p/')[0])
    const join = encodeTicket({ ...decodeTicket(await mesh.ticket()), addresses })
    await using host = await createNode({ join, start: false, logger: false })
    const starting = assert.rejects(host.start(), { code: 'ERR_STOPPED' })
    const { message } = await record(host.events()).first(({ kind }) => kind === 'certificate-unavailable')
    assert.match(message, /different peer ID/)
    await impostor.libp2p.dial(host.multiaddrs[0]).catch(() => {})
    assert.deepEqual(host.libp2p.getConnections(), [])
    await host.stop()
    await starting
    assert.equal(calls, 0)
  })

  it('gets one small try for each connection, and can give no order', async () => {
    await using mesh = await ticketMesh()
    await using guesser = await strangerAt(mesh.cloud)
    assert.deepEqual(await call(guesser, GUESS), { kind: 'refused', reason: 'wrong' })
    assert.equal(await Promise.race([call(guesser, GUESS).catch(() => {}), sleep(500)]), undefined)
    await using large = await strangerAt(mesh.cloud)
    await assert.rejects(call(large, new Uint8Array(2_049)))
    await using inviter = await strangerAt(mesh.cloud)
    const invite = encodeRequest({ kind: 'invite', role: 'admin', reusable: true, lifetime: 1e6, addresses: [] })
    assert.equal((await call(inviter, invite)).code, 'ERR_FORBIDDEN')
    assert.deepEqual(await mesh.names(true), ['cloud'])
    await mesh.reaches(await mesh.add('laptop'), 'cloud')
  })

  it('is held to the connection rate of its address', async () => {
    await using mesh = await ticketMesh({ security: { connections: { unlimited: [], handshakes: 3, perSecond: 1 } } })
    const start = performance.now()
    let answers = 0
    for (let i = 0; i < 30; i++) {
      await using stranger = await strangerAt(mesh.cloud).catch(() => undefined)
      if (stranger !== undefined && (await call(stranger, GUESS)).reason === 'wrong') answers++
    }
    assert.ok(answers >= 3 && answers <= 4 + (performance.now() - start) / 1_000, String(answers))
    await mesh.reaches(await mesh.add('laptop'), 'cloud')
  })
})
