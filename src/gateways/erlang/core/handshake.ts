/** State machine for both sides of the Erlang distribution handshake, version 6. */

import { REQUIRED_FLAGS } from '../../../../protocols/distributed-erlang/constants.ts'
import type { HandshakeMessage, Identity } from '../../../../protocols/distributed-erlang/messages.ts'
import { MeshError } from '../../../../protocols/errors.ts'

/** The local connection state for a node that is connecting. */
export interface PeerConnectionState {
  /** A connection already exists, though it may have failed silently. */
  readonly connected: boolean
  /** This node is dialling the peer at the same time. */
  readonly dialling: boolean
}

export interface HandshakeOptions {
  readonly self: Identity
  /** The dialled node's name. Undefined for an inbound connection. */
  readonly dialled?: string | undefined
  /** 32 random bits. */
  readonly challenge: number
  /** MD5 of the cookie and a challenge, which proves knowledge of the cookie. */
  digest(challenge: number): Uint8Array
  connectionState(node: string): PeerConnectionState
}

/**
 * Takes the peer's messages and returns the replies. Each side answers the other's challenge, the dialler first. A
 * protocol violation throws, and the caller closes the connection.
 */
export class Handshake {
  readonly #options: HandshakeOptions
  #expected: HandshakeMessage['kind']
  #peer: Identity | undefined
  #done = false

  constructor(options: HandshakeOptions) {
    this.#options = options
    this.#expected = options.dialled === undefined ? 'name' : 'status'
  }

  /** The peer's identity, once both sides are authenticated. */
  get peer(): Identity | undefined {
    return this.#done ? this.#peer : undefined
  }

  /** Whether this node initiated the connection. */
  get dialled(): boolean {
    return this.#options.dialled !== undefined
  }

  begin(): HandshakeMessage[] {
    return this.dialled ? [{ kind: 'name', ...this.#options.self }] : []
  }

  handle(message: HandshakeMessage): HandshakeMessage[] {
    if (message.kind !== this.#expected) throw protocolError(`received ${message.kind}, expected ${this.#expected}`)
    switch (message.kind) {
      case 'name':
        return this.#onName(message)
      case 'status':
        return this.dialled ? this.#onStatus(message.status) : this.#onAliveReply(message.status)
      case 'challenge':
        return this.#onChallenge(message)
      case 'reply':
        return this.#onReply(message)
      case 'acknowledgement':
        this.#check(message.digest)
        this.#done = true
        return []
    }
  }

  #onName(peer: Identity): HandshakeMessage[] {
    this.#setPeer(peer)
    const { connected, dialling } = this.#options.connectionState(peer.node)
    if (connected) {
      this.#expected = 'status'
      return [{ kind: 'status', status: 'alive' }]
    }
    // On a simultaneous connect, the connection from the greater name wins.
    if (dialling && peer.node < this.#options.self.node)
      throw refusal('nok', `A connection to ${peer.node} is already being set up`)
    return this.#challenge(dialling ? 'ok_simultaneous' : 'ok')
  }

  /** Handles the reply to `alive`, which says whether to replace the existing connection. */
  #onAliveReply(status: string): HandshakeMessage[] {
    if (status !== 'true') throw protocolError('the node is already connected')
    return this.#challenge(undefined)
  }

  #challenge(status: string | undefined): HandshakeMessage[] {
    const { self, challenge } = this.#options
    this.#expected = 'reply'
    const question: HandshakeMessage = { kind: 'challenge', challenge, ...self }
    return status === undefined ? [question] : [{ kind: 'status', status }, question]
  }

  #onStatus(status: string): HandshakeMessage[] {
    this.#expected = 'challenge'
    if (status === 'ok' || status === 'ok_simultaneous') return []
    // The peer still holds a connection that this node has lost.
    if (status === 'alive') return [{ kind: 'status', status: 'true' }]
    throw new MeshError('ERR_PEER_UNREACHABLE', `${this.#options.dialled} refused the connection: ${status}`)
  }

  #onChallenge(peer: { challenge: number } & Identity): HandshakeMessage[] {
    const { dialled, digest, challenge } = this.#options
    if (peer.node !== dialled) throw protocolError(`reached ${peer.node}, expected ${dialled}`)
    this.#setPeer(peer)
    this.#expected = 'acknowledgement'
    return [{ kind: 'reply', challenge, digest: digest(peer.challenge) }]
  }

  #onReply({ challenge, digest }: { challenge: number; digest: Uint8Array }): HandshakeMessage[] {
    this.#check(digest)
    this.#done = true
    return [{ kind: 'acknowledgement', digest: this.#options.digest(challenge) }]
  }

  #setPeer({ node, flags, creation }: Identity): void {
    if (!/^[^@]+@[^@]+$/.test(node)) throw protocolError('the node name is not of the form name@host')
    if ((flags & REQUIRED_FLAGS) !== REQUIRED_FLAGS) throw refusal('not_allowed', `${node} is older than OTP 23`)
    this.#peer = { node, flags, creation }
  }

  #check(digest: Uint8Array): void {
    const own = this.#options.digest(this.#options.challenge)
    let difference = 0
    for (const [i, byte] of own.entries()) difference |= byte ^ digest[i]!
    if (difference !== 0) throw new MeshError('ERR_UNTRUSTED', `${this.#peer?.node} uses a different cookie`)
  }
}

/** `details.status` is sent to the peer before the connection closes. */
function refusal(status: string, message: string): MeshError {
  return new MeshError('ERR_PEER_UNREACHABLE', message, { details: { status } })
}

function protocolError(what: string): MeshError {
  return new MeshError('ERR_PROTOCOL', `Erlang handshake failed: ${what}`)
}
