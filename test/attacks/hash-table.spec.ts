import assert from 'node:assert/strict'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { KAD_PROTOCOL, TABLE_MESSAGES } from '../../protocols/directory/constants.ts'
import { hostKey } from '../../protocols/directory/keys.ts'
import { encodeRecord, encodeSignedRecord, signingInput } from '../../protocols/overlay/record.ts'
import { Ask, about, putting } from '../kit/floods/table.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { meshOf } from '../kit/mesh.ts'
import { connectRawPeer } from '../kit/raw-peer.ts'
import { record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

describe('attack: a peer that poisons or floods the DHT', () => {
  for (const [what, type] of Object.entries(Ask)) {
    it(`loses its streams at the quota, and lookups keep working: ${what} [slow]`, async () => {
      await using mesh = await meshOf({}, {})
      const [node, other] = mesh.nodes
      const events = record(node.events())
      await using stranger = await connectRawPeer(node)
      const batch = Buffer.concat(Array.from({ length: 100 }, () => about(type)))
      let sent = 0
      await withHonestTraffic(other, node, async () => {
        await until('it to be cut off', async () => {
          // On a busy machine, a peer that does not notice the reset in time loses the connection.
          const stream = await stranger.open(KAD_PROTOCOL).catch(() => undefined)
          if (stream === undefined) return true
          stream.send(batch)
          await new Promise((resolve) => setTimeout(resolve, 1))
          sent += 100
          return stream.status === 'reset'
        })
        await events.first(
          (event) =>
            event.kind === 'refused' &&
            event.peer === stranger.peer &&
            'protocol' in event &&
            event.protocol === KAD_PROTOCOL
        )
      })
      assert(sent > TABLE_MESSAGES.burst - 100, `${sent} messages`)
      assert(node.counters().streamsRefused > 0)
    })
  }

  /** A host record signed by a different peer. */
  async function forgedRecord(peer: string): Promise<Uint8Array> {
    const incarnation = Date.now()
    const bytes = encodeRecord({
      peer,
      name: 'forged',
      region: undefined,
      zone: undefined,
      addresses: ['/ip4/127.0.0.1/tcp/9'],
      incarnation,
      expires: incarnation + 3_600_000
    })
    const forger = await generateKeyPair('Ed25519')
    return encodeSignedRecord(bytes, await forger.sign(signingInput(bytes)))
  }

  const poisons = {
    'the record of another host': { code: 'ERR_UNTRUSTED', key: hostKey },
    'a record of no kind that the table has': { code: 'ERR_MALFORMED', key: (peer: string) => `/elsewhere/${peer}` }
  }
  for (const [what, { code, key }] of Object.entries(poisons)) {
    it(`is refused, and loses the stream, for ${what}`, async () => {
      await using mesh = await meshOf({}, {})
      const [node, other] = mesh.nodes
      const events = record(node.events())
      await using stranger = await connectRawPeer(node)
      await withHonestTraffic(other, node, async () => {
        const stream = await stranger.open(KAD_PROTOCOL)
        stream.send(putting(key(String(other.peerId)), await forgedRecord(String(other.peerId))))
        const told = await events.first((event) => event.kind === 'refused' && event.peer === stranger.peer)
        assert.equal('code' in told && told.code, code)
        await until('the stream to end', () => stream.status === 'reset')
      })
      assert(node.counters().streamsRefused > 0)
    })
  }
})
