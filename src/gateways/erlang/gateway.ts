/** The Erlang gateway: a hidden Erlang node whose registered processes are the agents of the mesh. */

import { EPMD_PORT } from '../../../protocols/distributed-erlang/constants.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { sleep } from '../../base/deadline.ts'
import type { RandomSource, Timer } from '../../base/ports.ts'
import { FlushScheduler } from '../../links/flow/flush-scheduler.ts'
import { TlsCertificates } from '../../system/tls/certificates.ts'
import { Coalescer } from '../../telemetry/coalesce.ts'
import { CallsInFlight } from '../calls-in-flight.ts'
import type { Gateway, GatewayComponents } from '../gateway.ts'
import { RefusalReporter } from '../refusal-reporter.ts'
import type { ErlangConfig } from './config.ts'
import { Distribution } from './distribution.ts'
import { ErlangPeer } from './erlang-peer.ts'
import { ErlangProxy } from './erlang-proxy.ts'
import { listenAddressFor } from './listen-address.ts'
import { PortMapper } from './port-mapper.ts'
import { PresenceCache } from './presence-cache.ts'
import { PidTable } from './processes.ts'
import { readCookie } from './secrets.ts'

/** How often to discover local nodes and redial configured peers. */
const POLL_MS = 2_000
/** Error codes that indicate a protocol violation by the peer. */
const VIOLATION_CODES = new Set(['ERR_MALFORMED', 'ERR_PROTOCOL'])

export interface ErlangGatewayOptions {
  config: ErlangConfig
  rng: RandomSource
  /** Maximum message size. */
  messageBytes: number
}

interface PeerEntry {
  readonly neighbour: ErlangPeer
  readonly proxy: ErlangProxy
}

export class ErlangGateway implements Gateway {
  readonly #options: ErlangGatewayOptions
  readonly #known = new Map<string, PeerEntry>()
  readonly #ended = new AbortController()
  readonly #calls = new CallsInFlight()
  readonly #mapper: PortMapper
  #distribution!: Distribution
  #processes!: PidTable
  #presence!: PresenceCache
  #components!: GatewayComponents
  #scheduler!: FlushScheduler
  #losses!: Coalescer
  #refusals!: RefusalReporter
  #certificates: TlsCertificates | undefined
  #timer: Timer | undefined

  constructor(options: ErlangGatewayOptions) {
    this.#options = options
    this.#mapper = new PortMapper(options.config.epmdPort ?? Number(process.env['ERL_EPMD_PORT'] || EPMD_PORT))
  }

  async start(components: GatewayComponents): Promise<void> {
    const { config, rng } = this.#options
    const { clock } = components
    this.#components = components
    this.#scheduler = new FlushScheduler(clock)
    this.#losses = new Coalescer(clock)
    this.#refusals = new RefusalReporter(components, 'erlang')
    this.#presence = new PresenceCache(components, (agent) => this.#gone(agent))
    if (config.tls) {
      this.#certificates = new TlsCertificates(
        config.tls,
        'transports.erlang.tls',
        clock,
        components.emit,
        components.revocations
      )
      await this.#certificates.start()
    }
    const host = await listenAddressFor(config.name, config.tls)
    // Outbound connections have the same TLS requirement as inbound ones.
    for (const peer of Object.keys(config.peers)) await listenAddressFor(peer, config.tls)
    this.#distribution = new Distribution({
      name: config.name,
      host,
      port: config.port ?? 0,
      mapper: this.#mapper,
      clock,
      rng,
      cookie: config.cookie ?? (await readCookie(config.cookieFile)),
      tls: this.#certificates,
      gate: components.gate,
      adopt: (socket, peer, rest) => this.#peerEntry(peer.node).neighbour.adopt(socket, peer, rest),
      connected: (node) => this.#known.get(node)?.neighbour.connected === true,
      refused: (address, error) => this.#refusals.note(address, error)
    })
    await this.#distribution.start()
    this.#processes = new PidTable(config.name, this.#distribution.creation)
    void this.#presence.follow(this.#ended.signal)
    await this.#poll()
  }

  /** Makes local Erlang nodes addressable before they connect, and dials disconnected `peers`. */
  async #poll(): Promise<void> {
    const { name, peers } = this.#options.config
    const host = name.slice(name.indexOf('@'))
    const here = await this.#mapper.names().catch(() => [])
    if (this.#ended.signal.aborted) return
    const there = new Set([...here.map((node) => node.name + host), ...Object.keys(peers)])
    there.delete(name)
    for (const peer of there) this.#peerEntry(peer)
    for (const [peer, { neighbour }] of this.#known) {
      if (neighbour.connected) continue
      if (Object.hasOwn(peers, peer)) void this.#distribution.dial(peer).catch(() => {})
      else if (!there.has(peer)) this.#forget(peer)
    }
    this.#timer = this.#components.clock.after(POLL_MS, () => void this.#poll())
  }

  #peerEntry(peer: string): PeerEntry {
    const known = this.#known.get(peer)
    if (known !== undefined) return known
    const { config, messageBytes } = this.#options
    const { clock, hosts } = this.#components
    const { agents = [], region, zone } = config.peers[peer] ?? {}
    const proxy = new ErlangProxy(this.#components, peer, this.#presence, this.#losses, this.#calls)
    const neighbour = new ErlangPeer({
      peer,
      region,
      zone,
      clock,
      messageBytes,
      decoding: this.#components.decoding,
      scheduler: this.#scheduler,
      tickTime: config.tickTime,
      processes: this.#processes,
      agents: proxy,
      dial: () => this.#distribution.dial(peer),
      measured: (rtt) => hosts.measured(peer, rtt),
      up: () => {
        for (const agent of agents) hosts.announce(peer, agent)
      },
      down: (error) => {
        for (const agent of agents) hosts.withdraw(peer, agent)
        if (error instanceof MeshError && VIOLATION_CODES.has(error.code)) this.#refusals.note(peer, error)
      }
    })
    this.#known.set(peer, { neighbour, proxy })
    hosts.up(neighbour)
    return { neighbour, proxy }
  }

  #forget(peer: string): void {
    this.#known.get(peer)?.proxy.close()
    this.#known.delete(peer)
    this.#components.hosts.down(peer)
  }

  #gone(agent: string): void {
    for (const { neighbour } of this.#known.values()) neighbour.gone(agent)
    this.#processes.end(agent)
  }

  async drain(): Promise<void> {
    await this.#calls.drain()
    // The last reply is written after its call has ended.
    await sleep(this.#components.clock, 0)
  }

  async stop(): Promise<void> {
    this.#ended.abort()
    this.#timer?.cancel()
    this.#losses?.stop()
    this.#refusals?.stop()
    this.#certificates?.stop()
    this.#distribution?.stop()
    for (const { neighbour, proxy } of this.#known.values()) {
      neighbour.close()
      proxy.close()
    }
  }
}
