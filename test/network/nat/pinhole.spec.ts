import assert from 'node:assert/strict'
import { multiaddr } from '@multiformats/multiaddr'
import { loadIdentity } from '../../../src/network/crypto/identity.ts'
import type { NatComponents } from '../../../src/network/nat/components.ts'
import { Pinhole } from '../../../src/network/nat/pinhole.ts'

const address = multiaddr('/ip4/127.0.0.1/udp/9/quic-v1')

/** A pinhole with a connected peer, and a count of port releases. */
async function visit(status: 'open' | 'closed') {
  const { peerId: remotePeer } = await loadIdentity()
  let given = 0
  const listener = { listen: async () => {}, close: async () => void given++ }
  const transport = { [Symbol.toStringTag]: 'quic', createListener: () => listener }
  const events = new EventTarget()
  const components = { events, transportManager: { getTransports: () => [transport] } } as unknown as NatComponents
  const door = (await Pinhole.create(components, { address, transport: 'quic', port: undefined }))!
  await door.open([address])
  const entered = door.entered(remotePeer, new AbortController().signal)
  const guest = Object.assign(new EventTarget(), { remotePeer, direction: 'inbound', remoteAddr: address, status })
  events.dispatchEvent(new CustomEvent('connection:open', { detail: guest }))
  await entered
  door.close()
  return { guest, given: () => given }
}

describe('Pinhole', () => {
  it('keeps its port while the peer is connected', async () => {
    const { guest, given } = await visit('open')
    assert.equal(given(), 0)
    guest.dispatchEvent(new Event('close'))
    assert.equal(given(), 1)
  })

  it('releases its port if the peer has already disconnected', async () => {
    const { given } = await visit('closed')
    assert.equal(given(), 1)
  })
})
