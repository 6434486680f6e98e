import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { Flag, LOCAL_FLAGS } from '../../../../protocols/distributed-erlang/constants.ts'
import type { HandshakeMessage } from '../../../../protocols/distributed-erlang/messages.ts'
import { Handshake, type PeerConnectionState } from '../../../../src/gateways/erlang/core/handshake.ts'

const STRANGERS: PeerConnectionState = { connected: false, dialling: false }

interface Side {
  node: string
  cookie?: string
  flags?: bigint
  acquaintance?: PeerConnectionState
  dialled?: string
}

function side({ node, cookie = 'secret', flags = LOCAL_FLAGS, acquaintance = STRANGERS, dialled }: Side): Handshake {
  return new Handshake({
    self: { node, flags, creation: 7 },
    dialled,
    challenge: node.length * 1_000_003,
    digest: (challenge) => createHash('md5').update(`${cookie}${challenge}`).digest(),
    connectionState: () => acquaintance
  })
}

/** Runs both sides to completion and returns the messages in order. */
function talk(a: Handshake, b: Handshake): string[] {
  const transcript: string[] = []
  const told = (messages: readonly HandshakeMessage[]) => {
    transcript.push(...messages.map((message) => (message.kind === 'status' ? message.status : message.kind)))
    return messages
  }
  let [from, to] = [a, b]
  for (let messages = told(a.begin()); messages.length > 0; [from, to] = [to, from]) {
    messages = told(messages.flatMap((message) => to.handle(message)))
  }
  assert.ok(from)
  return transcript
}

describe('the handshake of Erlang nodes', () => {
  const dialling = (more: Partial<Side> = {}) => side({ node: 'a@x', dialled: 'b@y', ...more })

  it('authenticates both sides with the cookie', () => {
    const [a, b] = [dialling(), side({ node: 'b@y' })]
    assert.deepEqual(talk(a, b), ['name', 'ok', 'challenge', 'reply', 'acknowledgement'])
    assert.deepEqual([a.peer?.node, b.peer?.node], ['b@y', 'a@x'])
  })

  it('fails if the cookies differ', () => {
    for (const [a, b] of [[dialling({ cookie: 'x' }), side({ node: 'b@y' })]] as const) {
      assert.throws(() => talk(a, b), { code: 'ERR_UNTRUSTED' })
      assert.deepEqual([a.peer, b.peer], [undefined, undefined])
    }
    const a = dialling()
    const b = side({ node: 'b@y' })
    const [name] = a.begin()
    const [status, challenge] = b.handle(name!)
    a.handle(status!)
    a.handle(challenge!)
    const forged = { kind: 'acknowledgement', digest: new Uint8Array(16) } as const
    assert.throws(() => a.handle(forged), { code: 'ERR_UNTRUSTED' })
  })

  it('replaces a connection that failed silently', () => {
    const b = side({ node: 'b@y', acquaintance: { connected: true, dialling: false } })
    assert.deepEqual(talk(dialling(), b), ['name', 'alive', 'true', 'challenge', 'reply', 'acknowledgement'])
  })

  it('resolves a simultaneous connect in favour of the greater name', () => {
    const both = { connected: false, dialling: true }
    const lesser = side({ node: 'a@x', acquaintance: both })
    assert.equal(talk(side({ node: 'b@y', dialled: 'a@x' }), lesser)[1], 'ok_simultaneous')
    const greater = side({ node: 'b@y', acquaintance: both })
    assert.throws(() => talk(dialling(), greater), { details: { status: 'nok' } })
  })

  it('rejects a wrong name, an old version and out-of-order messages', () => {
    assert.throws(() => talk(dialling(), side({ node: 'c@y' })), { code: 'ERR_PROTOCOL' })
    const old = LOCAL_FLAGS & ~Flag.handshake23
    assert.throws(() => talk(dialling({ flags: old }), side({ node: 'b@y' })), { details: { status: 'not_allowed' } })
    assert.throws(() => dialling().handle({ kind: 'acknowledgement', digest: new Uint8Array(16) }), {
      code: 'ERR_PROTOCOL'
    })
    assert.throws(() => dialling().handle({ kind: 'status', status: 'not_allowed' }), { code: 'ERR_PEER_UNREACHABLE' })
  })
})
