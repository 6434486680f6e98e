/** AutoNAT v2 client: finds out whether peers can dial this host's public address. */

import { randomBytes } from 'node:crypto'
import type { Connection } from '@libp2p/interface'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import type { Reachability } from '../../base/ports.ts'
import { transportOf } from '../dialing/transports.ts'
import type { NatComponents } from './components.ts'
import type { ReceivedDialBacks } from './dial-back.ts'
import { DIAL_REQUEST, Dialled, NatStream, Response, readResponse, requestFields } from './messages.ts'
import { hostOf, isPublicIp, withoutPeer } from './observed-addresses.ts'

/** Longer than the server's 8 s timeout. */
const TIMEOUT_MS = 10_000
const PROBE_PEERS = 3
/** Public address leases usually last hours. */
const REPROBE_MS = 900_000

/**
 * Asks peers to dial the observed public IP address at the local listen ports. One success makes the host reachable.
 * Otherwise it relies on relays.
 */
export class AutoNat {
  onVerdict: (verdict: Reachability) => void = () => {}
  readonly #components: NatComponents
  readonly #heard: ReceivedDialBacks
  /** The addresses that each peer could dial. */
  readonly #answers = new Map<string, readonly string[]>()
  /** Peers with a completed or pending probe. */
  readonly #asked = new Set<string>()
  /** Peers that support AutoNAT, with the address that each observes for this host. */
  readonly #servers = new Map<string, { connection: Connection; host: string }>()
  readonly #announced = new Set<string>()
  #reported = ''
  #timer: NodeJS.Timeout | undefined

  constructor(components: NatComponents, heard: ReceivedDialBacks) {
    this.#components = components
    this.#heard = heard
    components.events.addEventListener('peer:identify', ({ detail: { connection, protocols, observedAddr } }) => {
      if (!connection.direct || observedAddr === undefined || !protocols.includes(DIAL_REQUEST)) return
      if (!isPublicIp(observedAddr)) return
      const peer = connection.remotePeer.toString()
      const known = this.#servers.get(peer)
      if (known?.connection.status === 'open') return
      this.#servers.set(peer, { connection, host: hostOf(observedAddr) })
      if (this.#asked.size < PROBE_PEERS) void this.#ask(peer)
    })
    components.events.addEventListener('peer:disconnect', ({ detail }) => this.#servers.delete(detail.toString()))
  }

  start(): void {
    this.#timer = setInterval(() => void this.#askAgain(), REPROBE_MS)
    this.#timer.unref()
  }

  stop(): void {
    clearInterval(this.#timer)
  }

  /** Old results stay valid until all probes finish, so that one early failure does not flip the verdict. */
  async #askAgain(): Promise<void> {
    const former = [...this.#answers]
    this.#asked.clear()
    await Promise.all([...this.#servers.keys()].slice(-PROBE_PEERS).map((peer) => this.#ask(peer)))
    for (const [peer, found] of former) if (this.#answers.get(peer) === found) this.#answers.delete(peer)
    if (this.#answers.size === 0) return
    this.#retract()
    this.#report()
  }

  async #ask(peer: string): Promise<void> {
    const { connection, host } = this.#servers.get(peer)!
    this.#asked.add(peer)
    const found: string[] = []
    let answered = true
    for (const address of this.#candidates(host)) {
      const can = await this.#canDial(connection, address).catch(() => undefined)
      if (can) found.push(address.toString())
      answered &&= can !== undefined
    }
    if (!answered && found.length === 0) {
      this.#asked.delete(peer)
      return
    }
    this.#answers.set(peer, found)
    for (const address of found) this.#announce(multiaddr(address))
    this.#report()
  }

  /** Combines the public IP address with each listen port. */
  #candidates(host: string): Multiaddr[] {
    const family = host.includes(':') ? 'ip6' : 'ip4'
    const found = new Set<string>()
    for (const address of this.#components.transportManager.getAddrs()) {
      const [own, ...rest] = withoutPeer(address).getComponents()
      if (own?.name !== family || transportOf(address.toString()) === 'relay') continue
      found.add(`/${family}/${host}${rest.map(({ name, value }) => `/${name}${value ? `/${value}` : ''}`).join('')}`)
    }
    return [...found].map((address) => multiaddr(address))
  }

  /** Undefined if the peer declines the probe. */
  async #canDial(connection: Connection, address: Multiaddr): Promise<boolean | undefined> {
    const signal = AbortSignal.timeout(TIMEOUT_MS)
    const nonce = randomBytes(8).readBigUInt64LE()
    this.#heard.expect(nonce)
    try {
      const exchange = new NatStream(await connection.newStream(DIAL_REQUEST, { signal }), signal)
      await exchange.write(requestFields([address], nonce))
      const response = readResponse(await exchange.read())
      await exchange.close()
      if (response?.status !== Response.ok) return undefined
      return response.dialled === Dialled.ok && this.#heard.settle(nonce)
    } finally {
      this.#heard.settle(nonce)
    }
  }

  /** Adds a confirmed address to those that libp2p advertises. */
  #announce(address: Multiaddr): void {
    const { addressManager, transportManager } = this.#components
    if (transportManager.getAddrs().some((own) => own.equals(address))) return
    // The type is explicit because libp2p remembers only the first ten observed addresses.
    addressManager.confirmObservedAddr(address, { type: 'observed' })
    this.#announced.add(address.toString())
  }

  /** Withdraws addresses that no peer can dial any more, as after a change of public IP address. */
  #retract(): void {
    const found = new Set([...this.#answers.values()].flat())
    for (const address of this.#announced) {
      if (found.has(address)) continue
      this.#components.addressManager.removeObservedAddr(multiaddr(address))
      this.#announced.delete(address)
    }
  }

  #report(): void {
    const addresses = [...new Set([...this.#answers.values()].flat())]
    const verdict = { reachable: addresses.length > 0, addresses }
    const text = JSON.stringify(verdict)
    if (text === this.#reported) return
    this.#reported = text
    this.onVerdict(verdict)
  }
}
