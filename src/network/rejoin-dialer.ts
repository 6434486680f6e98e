/** Implements the Rejoining port on libp2p. See protocols/rejoin. */

import { setTimeout as sleep } from 'node:timers/promises'
import type { Connection, ConnectionGater, Libp2p, Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { multiaddr } from '@multiformats/multiaddr'
import { MeshError } from '../../protocols/errors.ts'
import { INVITATIONS } from '../../protocols/invitations/constants.ts'
import { LEVEL } from '../../protocols/level.ts'
import { MAX_TAG_BYTES, REJOIN } from '../../protocols/rejoin/constants.ts'
import { ADMISSION } from '../../protocols/roles/constants.ts'
import type { FormerPeer, Rejoining, RejoinOutcome } from '../base/ports.ts'
import { parsePeer } from './dialing/dialer.ts'
import { type ConnectionCheck, holdConnections } from './patches/held-connections.ts'
import { dialUnqueued } from './patches/internals.ts'

/** The head start of each address over the next, as in Happy Eyeballs (RFC 8305). */
const ADDRESS_DELAY_MS = 250

/** The protocols that run before a connection opens. The peer's admission may wait for a renewal. */
const CHECKS: readonly string[] = [LEVEL, REJOIN, ADMISSION, INVITATIONS]

interface Expectation {
  readonly tag: string | undefined
  hasMoved: boolean
}

/**
 * Dials remembered peers. Their addresses never enter the peer store, and their connections are held until the tag
 * matches. Otherwise identify, the DHT or the relay client would connect the two meshes of a peer that has moved.
 */
export class RejoinDialer implements Rejoining, ConnectionCheck {
  tag = ''
  readonly #gater: ConnectionGater
  readonly #timeout: number
  readonly #canHold: boolean
  readonly #expected = new Map<string, Expectation>()
  readonly #held = new WeakMap<Connection, { expected: Expectation; opened: PromiseWithResolvers<boolean> }>()
  #libp2p!: Libp2p

  /** `components` are libp2p's. `timeout` bounds a dial with its check, in ms. */
  constructor(components: object, gater: ConnectionGater, timeout: number) {
    this.#gater = gater
    this.#timeout = timeout
    this.#canHold = holdConnections(components, this)
  }

  attach(libp2p: Libp2p): void {
    this.#libp2p = libp2p
    const options = { maxInboundStreams: 1, runOnLimitedConnection: true }
    libp2p.handle(REJOIN, (stream) => this.#answer(stream), options).catch(() => {})
    libp2p.use(async (stream, connection, next) => {
      const held = CHECKS.includes(stream.protocol) ? undefined : this.#held.get(connection)
      if (held !== undefined && !(await held.opened.promise)) throw notRejoined()
      next(stream, connection)
    })
  }

  async dial({ peer, tag, addresses }: FormerPeer, signal: AbortSignal): Promise<RejoinOutcome> {
    if (!this.#canHold) return 'unreachable'
    const expected = { tag, hasMoved: false }
    const done = new AbortController()
    const timer = setTimeout(() => done.abort(), this.#timeout)
    this.#expected.set(peer, expected)
    const dials = addresses.map(async (text, i) => {
      const until = AbortSignal.any([signal, done.signal])
      await sleep(i * ADDRESS_DELAY_MS, undefined, { signal: until })
      const address = multiaddr(text)
      if ((await this.#gater.denyDialPeer?.(parsePeer(peer))) || (await this.#gater.denyDialMultiaddr?.(address)))
        return
      await dialUnqueued(this.#libp2p, address, until, () => {})
      done.abort()
      return true
    })
    const results = await Promise.all(dials.map((dial) => dial.catch(() => false)))
    clearTimeout(timer)
    this.#expected.delete(peer)
    if (results.includes(true)) return 'connected'
    return expected.hasMoved ? 'moved' : 'unreachable'
  }

  holds(connection: Connection): boolean {
    if (this.#expected.size === 0 || connection.direction !== 'outbound') return false
    const expected = this.#expected.get(connection.remotePeer.toString())
    if (expected?.tag === undefined) return false
    this.#held.set(connection, { expected, opened: Promise.withResolvers() })
    return true
  }

  async check(connection: Connection, signal: AbortSignal = AbortSignal.timeout(this.#timeout)): Promise<void> {
    const { expected } = this.#held.get(connection)!
    try {
      const stream = await connection.newStream(REJOIN, { signal, runOnLimitedConnection: true })
      const answer = await lpStream(stream, { maxDataLength: MAX_TAG_BYTES }).read({ signal })
      await stream.close({ signal })
      // A starting node listens before it has read its tag.
      if (answer.byteLength === 0) throw notRejoined()
      if (Buffer.from(answer.subarray()).toString() === expected.tag) return
    } catch (error) {
      if ((error as Error).name !== 'UnsupportedProtocolError') throw error
    }
    expected.hasMoved = true
    throw notRejoined()
  }

  released(connection: Connection, isOpen: boolean): void {
    this.#held.get(connection)!.opened.resolve(isOpen)
    if (isOpen) this.#held.delete(connection)
  }

  async #answer(stream: Stream): Promise<void> {
    const signal = AbortSignal.timeout(this.#timeout)
    await lpStream(stream).write(Buffer.from(this.tag), { signal })
    await stream.close({ signal })
  }
}

function notRejoined(): MeshError {
  return new MeshError('ERR_PEER_UNREACHABLE', 'The remembered peer may have moved to another mesh.')
}
