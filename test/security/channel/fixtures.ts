import { randomBytes } from 'node:crypto'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { MeshError } from '../../../protocols/errors.ts'
import type { Channel } from '../../../src/base/ports.ts'
import type { ChannelSecuritySpec } from '../../../src/links/types.ts'
import { SecureChannel } from '../../../src/security/channel/channel.ts'
import { ChannelHandshake } from '../../../src/security/channel/handshake.ts'
import { SharedSecrets } from '../../../src/security/channel/shared-secrets.ts'
import { openCertificate } from '../../../src/security/keys/certificate.ts'
import { HostKey } from '../../../src/security/keys/host-key.ts'
import { createPair, type KeyPair } from '../../../src/security/keys/key-pair.ts'
import type { KeyCertificate, Keys, OwnKey } from '../../../src/security/keys/types.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { systemRng } from '../../../src/system/random.ts'

const WEEK = 604_800_000

/** One host's keys, without a mesh. */
export class PlainKeys implements Keys {
  readonly peer: string
  readonly #host: HostKey
  readonly #own = new Map<string, KeyPair>()
  readonly #known = new Map<string, KeyCertificate>()
  readonly #revoked = new Set<string>()

  constructor(peer: string, host: HostKey) {
    this.peer = peer
    this.#host = host
  }

  static async create(): Promise<PlainKeys> {
    const key = await generateKeyPair('Ed25519')
    return new PlainKeys(peerIdFromPrivateKey(key).toString(), new HostKey(key.raw.subarray(0, 32)))
  }

  own(agent: string): OwnKey {
    let pair = this.#own.get(agent)
    if (pair === undefined) {
      const now = Date.now()
      const term = { from: now, use: now, renewal: now + WEEK, until: now + 2 * WEEK }
      pair = createPair(this.#host, { peer: this.peer, agent, algorithm: 'ed25519' }, randomBytes(64), term)
      this.#own.set(agent, pair)
    }
    return pair
  }

  /** The next use creates a new key. The old one stays valid. */
  rotate(agent: string): void {
    this.#own.delete(agent)
  }

  ownById(id: string): OwnKey | undefined {
    return this.#own.values().find(({ certificate }) => certificate.id === id)
  }

  /** Simulates eviction from the certificate cache. */
  forget(): void {
    this.#known.clear()
  }

  async admit(blob: Uint8Array): Promise<KeyCertificate> {
    const certificate = openCertificate(blob, (id) => this.#known.get(id))
    this.#known.set(certificate.id, certificate)
    return certificate
  }

  byId(id: string): KeyCertificate | undefined {
    return this.#known.get(id)
  }

  revoke(id: string): void {
    this.#revoked.add(id)
  }

  isGood({ id }: KeyCertificate): boolean {
    return !this.#revoked.has(id)
  }

  async of(): Promise<KeyCertificate> {
    throw new MeshError('ERR_UNTRUSTED', 'nobody is asked here')
  }
}

/** One end of an in-memory channel whose bytes the test can alter. */
export class WireEnd implements Channel {
  readonly peer: string
  readonly protocol = '/test/1.0.0/normal/secure/1'
  readonly direction: 'inbound' | 'outbound'
  onBytes: (chunk: Uint8Array) => void = () => {}
  onDrain: () => void = () => {}
  onClose: (error?: Error) => void = () => {}
  /** Applied to every write. */
  tap: (bytes: Uint8Array) => Uint8Array[] = (bytes) => [bytes]
  far!: WireEnd
  error: Error | undefined
  ended = false
  #paused = false
  readonly #held: Uint8Array[] = []

  constructor(peer: string, direction: 'inbound' | 'outbound') {
    this.peer = peer
    this.direction = direction
  }

  write(bytes: Uint8Array): boolean {
    for (const chunk of this.tap(Uint8Array.from(bytes))) this.far.receive(chunk)
    return true
  }

  receive(chunk: Uint8Array): void {
    this.#held.push(Uint8Array.from(chunk))
    queueMicrotask(() => this.#pump())
  }

  #pump(): void {
    while (!this.#paused && !this.ended && this.#held.length > 0) this.onBytes(this.#held.shift()!)
  }

  pause(): void {
    this.#paused = true
  }

  resume(): void {
    this.#paused = false
    this.#pump()
  }

  async close(): Promise<void> {
    await Promise.resolve()
    this.end()
    this.far.end()
  }

  abort(error: Error): void {
    this.end(error)
    this.far.end(new MeshError('ERR_LINK_CLOSED', 'reset by the peer'))
  }

  end(error?: Error): void {
    if (this.ended) return
    this.ended = true
    this.error = error
    this.onClose(error)
  }
}

export interface Host {
  readonly keys: PlainKeys
  readonly handshake: ChannelHandshake
}

export async function host(agents: readonly string[] = ['planner', 'worker']): Promise<Host> {
  const keys = await PlainKeys.create()
  const handshake = new ChannelHandshake({
    self: keys.peer,
    clock: systemClock,
    rng: systemRng,
    keys: () => keys,
    clockSkew: 60_000,
    agreements: new SharedSecrets(systemClock, systemRng),
    hosts: (agent) => agents.includes(agent)
  })
  return { keys, handshake }
}

export function wire(a: Host, b: Host): [WireEnd, WireEnd] {
  const near = new WireEnd(b.keys.peer, 'outbound')
  const far = new WireEnd(a.keys.peer, 'inbound')
  near.far = far
  far.far = near
  return [near, far]
}

/** One end of a secure channel, with the data it received. */
export function end(of: Host, inner: Channel, securitySpec?: ChannelSecuritySpec) {
  const channel = new SecureChannel(
    inner,
    { clock: systemClock, handshake: of.handshake, timeout: 5_000 },
    securitySpec
  )
  const seen = { channel, text: '', error: undefined as Error | undefined, closed: false }
  channel.onBytes = (chunk) => {
    seen.text += Buffer.from(chunk).toString('latin1')
  }
  channel.onClose = (error) => {
    seen.closed = true
    seen.error = error
  }
  return seen
}
