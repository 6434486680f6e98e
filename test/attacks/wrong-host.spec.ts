import assert from 'node:assert/strict'
import { encodeKeysMessage } from '../../protocols/keys/codec.ts'
import { ENTRY_PREFIX, KEYS, Kind } from '../../protocols/keys/constants.ts'
import { readCertificate, signCertificate, signRevocation } from '../../protocols/keys/signed.ts'
import { createPair } from '../../src/security/keys/key-pair.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { openInternals } from '../kit/node-internals.ts'
import { record } from '../kit/record.ts'
import { until as poll } from '../kit/until.ts'

/** ms: the default of `security.clockSkew`. */
const CLOCK_SKEW = 60_000

describe('attack: a host impersonates another', () => {
  it("cannot certify the other host's agent or reuse its certificate", async () => {
    await using honest = await openInternals()
    await using forger = await openInternals({ bootstrap: honest.node.multiaddrs })
    const { keys } = honest.services
    await forger.node.agent('planner')
    await honest.node.agent('planner')
    const events = record(honest.node.events())
    await withHonestTraffic(honest.node, forger.node, async () => {
      const now = Date.now()
      const term = { from: now, use: now, renewal: now + 60_000, until: now + 60_000 }
      const holder = { peer: honest.peer, agent: 'planner', algorithm: 'ed25519' } as const
      const forged = createPair(forger.host, holder, new Uint8Array(64).fill(7), term)
      await assert.rejects(keys.admit(forged.certificate.blob), /is not signed by its host/)
      await events.first((event) => event.kind === 'key-refused' && event.reason === 'forged')

      const { membership } = forger.services
      const version = membership.set(`${ENTRY_PREFIX}planner`, keys.own('planner').certificate.blob)
      await membership.announced(version)
      // The announced certificate is forged, but the one that the host returns is its own.
      assert.equal((await keys.of(forger.peer, 'planner')).peer, forger.peer)
    })
  })

  it("loses the stream when it tries to revoke the other host's key", async () => {
    await using honest = await openInternals()
    await using forger = await openInternals({ bootstrap: honest.node.multiaddrs })
    await honest.node.agent('planner')
    const events = record(honest.node.events())
    const { id, until: end } = honest.services.keys.own('planner').certificate
    await withHonestTraffic(forger.node, honest.node, async () => {
      const claims = { issuer: honest.peer, peer: honest.peer, key: id, at: Date.now(), until: end }
      const blobs = [signRevocation(claims, forger.host.sign)]
      const link = forger.services.links.to(honest.peer, KEYS, 'control')
      link.send(Kind.revocations, encodeKeysMessage({ kind: 'revocations', blobs }), false)
      await events.first((event) => event.kind === 'refused' && 'code' in event && event.code === 'ERR_UNTRUSTED')
      assert.ok(honest.services.keys.ownById(id))
      // A revocation that the forger issues does not affect other hosts' keys.
      const own = [signRevocation({ ...claims, issuer: forger.peer }, forger.host.sign)]
      const again = forger.services.links.to(honest.peer, KEYS, 'control')
      again.send(Kind.revocations, encodeKeysMessage({ kind: 'revocations', blobs: own }), false)
      await forger.services.keys.of(honest.peer, 'planner', { key: id })
      assert.ok(honest.services.keys.ownById(id))
      assert.deepEqual(honest.node.keys.revoked(), [])
    })
  })

  it("cannot block the other host's agent by certifying the same public keys", async () => {
    await using bank = await openInternals()
    await using honest = await openInternals({ bootstrap: bank.node.multiaddrs })
    await using thief = await openInternals({ bootstrap: bank.node.multiaddrs })
    const planner = await honest.node.agent('planner')
    const got: unknown[] = []
    const clerk = await bank.node.agent('clerk', { receive: ({ data }) => void got.push(data) })
    const orders = clerk.subscribe('orders.*')
    await orders.ready
    await withHonestTraffic(honest.node, bank.node, async () => {
      const { claims } = readCertificate(honest.services.keys.own('planner').certificate.blob)
      // The certificate is valid for another moment, and is presented before the agent presents its own.
      const until = Date.now() - CLOCK_SKEW + 500
      const copied = { ...claims, peer: thief.peer, agent: 'copy', from: until - 2, renewal: until - 1, until }
      const { id } = await bank.services.keys.admit(signCertificate(copied, thief.host.sign))
      await planner.publish('orders.new', 1, { sign: true })
      const { value: message } = await orders[Symbol.asyncIterator]().next()
      assert.deepEqual([message.data, message.security?.signed], [1, true])
      await poll('the copy to be over', () => bank.services.keys.byId(id) === undefined)
      for (let i = 0; i < 3; i++) await planner.send('clerk', i, { sign: true })
      assert.deepEqual(got, [0, 1, 2])
    })
  })

  it('cannot block that agent by signing with its key id', async () => {
    await using bank = await openInternals()
    await using honest = await openInternals({ bootstrap: bank.node.multiaddrs })
    await using thief = await openInternals({ bootstrap: bank.node.multiaddrs })
    const planner = await honest.node.agent('planner')
    const { id } = honest.services.keys.own('planner').certificate
    const { keys } = thief.services
    const own = keys.own.bind(keys)
    keys.own = (agent) => ({ ...own(agent), certificate: { ...own(agent).certificate, id } })
    const forger = await thief.node.agent('forger')
    const orders = (await bank.node.agent('clerk')).subscribe('orders.*')
    await orders.ready
    const heard = orders[Symbol.asyncIterator]()
    const next = async (): Promise<unknown[]> => {
      const { data, security } = (await heard.next()).value!
      return [data, security?.signed === true]
    }
    await withHonestTraffic(honest.node, bank.node, async () => {
      await forger.publish('orders.new', 'forged', { sign: true })
      assert.deepEqual(await next(), ['forged', false])
      await planner.publish('orders.new', 'true', { sign: true })
      assert.deepEqual(await next(), ['true', true])
    })
  })
})
