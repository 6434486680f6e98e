import assert from 'node:assert/strict'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { COUNTED } from '../../protocols/framing/constants.ts'
import { encodeMessage } from '../../protocols/overlay/codec.ts'
import { OVERLAY_PROTOCOL } from '../../protocols/overlay/constants.ts'
import type { DeltaItem } from '../../protocols/overlay/messages.ts'
import { encodeRecord, encodeSignedRecord, signingInput } from '../../protocols/overlay/record.ts'
import { frame, HELLO } from '../kit/frames.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { meshOf } from '../kit/mesh.ts'
import { connectRawPeer } from '../kit/raw-peer.ts'
import { record } from '../kit/record.ts'

/** A fabricated member with a valid self-signed record. */
async function madeUp(): Promise<DeltaItem> {
  const key = await generateKeyPair('Ed25519')
  const peer = peerIdFromPrivateKey(key).toString()
  const incarnation = Date.now()
  const own = {
    peer,
    name: 'sybil',
    region: undefined,
    zone: undefined,
    addresses: [],
    incarnation,
    expires: incarnation + 3_600_000
  }
  const bytes = encodeRecord(own)
  const blob = encodeSignedRecord(bytes, await key.sign(signingInput(bytes)))
  const log = { from: 0, to: 0, done: true, full: true, floor: 0, entries: [] }
  return { peer, incarnation, refutation: 0, state: 'alive', accuser: undefined, record: { record: own, blob }, ...log }
}

describe('attack: fake members announced by one peer [slow]', () => {
  it('closes the stream at the limit and keeps real members in the view', async () => {
    await using mesh = await meshOf({ limits: { members: 16 } }, {})
    const [node, other] = mesh.nodes
    const events = record(node.events())
    await using stranger = await connectRawPeer(node)
    const stream = await stranger.open(`${OVERLAY_PROTOCOL}/control`)
    stream.send(HELLO)
    await withHonestTraffic(other, node, async () => {
      for (let sent = 0; sent < 64 && stream.status === 'open'; sent += 8) {
        const items = await Promise.all(Array.from({ length: 8 }, madeUp))
        // Records that do not fit cost no verification, so the stranger makes room for the next ones.
        const departures = items.map((item): DeltaItem => ({ ...item, record: undefined, state: 'left' }))
        const { kind, body } = encodeMessage({ kind: 'delta', last: false, items: [...items, ...departures] })
        if (stream.status === 'open') stream.send(frame(kind | COUNTED, body))
      }
      const refusal = await events.first(
        (event) => event.kind === 'refused' && 'code' in event && event.code === 'ERR_LIMIT'
      )
      assert.equal('peer' in refusal && refusal.peer, stranger.peer)
    })
    const present = node.peers().map(({ peerId }) => peerId)
    assert(present.length <= 16 && present.includes(String(other.peerId)))
  })
})
