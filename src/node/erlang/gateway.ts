import { EPMD_PORT } from '../../../protocols/distributed-erlang/constants.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { agentOf } from '../../agent/source.ts'
import { Distribution } from '../../runtime/erlang/distribution.ts'
import { interfaceFor } from '../../runtime/erlang/interface.ts'
import { Neighbour } from '../../runtime/erlang/neighbour.ts'
import { PortMapper } from '../../runtime/erlang/port-mapper.ts'
import { Processes } from '../../runtime/erlang/processes.ts'
import { readCookie } from '../../runtime/erlang/secrets.ts'
import { Turn } from '../../runtime/links/turn.ts'
import type { Dice, Timer } from '../../runtime/ports.ts'
import { Coalescer } from '../../runtime/telemetry/coalesce.ts'
import { Certificates } from '../../runtime/tls/certificates.ts'
import { CallsInFlight } from '../gateway/calls-in-flight.ts'
import type { Gateway, Inside } from '../gateway/gateway.ts'
import { Refusals } from '../gateway/refusals.ts'
import type { ErlangConfig } from './config.ts'
import { Guest } from './guest.ts'
import { Presence } from './presence.ts'

/** ms between two looks at the nodes of this host, and at those to stay connected to. A guess. */
const LOOK = 2_000
/** Codes by which a node has sent what nobody may send. */
const BREACHES = new Set(['ERR_MALFORMED', 'ERR_PROTOCOL'])

export interface ErlangGatewayOptions {
  config: ErlangConfig
  dice: Dice
  /** Bytes of one message. */
  messageBytes: number
}

interface Known {
  readonly neighbour: Neighbour
  readonly guest: Guest
}

/** This node among Erlang nodes: a hidden one, whose registered processes are the agents of the mesh. */
export class ErlangGateway implements Gateway {
  readonly #options: ErlangGatewayOptions
  readonly #known = new Map<string, Known>()
  readonly #ended = new AbortController()
  readonly #calls = new CallsInFlight()
  readonly #mapper: PortMapper
  #distribution!: Distribution
  #processes!: Processes
  #presence!: Presence
  #inside!: Inside
  #turn!: Turn
  #losses!: Coalescer
  #refusals!: Refusals
  #certificates: Certificates | undefined
  #timer: Timer | undefined

  constructor(options: ErlangGatewayOptions) {
    this.#options = options
    this.#mapper = new PortMapper(options.config.epmdPort ?? Number(process.env['ERL_EPMD_PORT'] ?? EPMD_PORT))
  }

  async start(inside: Inside): Promise<void> {
    const { config, dice } = this.#options
    const { clock } = inside
    this.#inside = inside
    this.#turn = new Turn(clock)
    this.#losses = new Coalescer(clock)
    this.#refusals = new Refusals(inside, 'erlang')
    this.#presence = new Presence(inside, (agent) => this.#gone(agent))
    if (config.tls) {
      this.#certificates = new Certificates(config.tls, 'transports.erlang.tls', clock, inside.emit)
      await this.#certificates.start()
    }
    const listen = await interfaceFor(config.name, config.tls)
    // Whom this node connects with is told no less than who connects with it.
    for (const peer of Object.keys(config.peers)) await interfaceFor(peer, config.tls)
    this.#distribution = new Distribution({
      ...{ name: config.name, listen, port: config.port ?? 0, mapper: this.#mapper, clock, dice },
      cookie: config.cookie ?? (await readCookie(config.cookieFile)),
      tls: this.#certificates,
      gate: inside.gate,
      adopt: (socket, peer, rest) => this.#at(peer.node).neighbour.adopt(socket, peer, rest),
      connected: (node) => this.#known.get(node)?.neighbour.connected === true,
      refused: (address, error) => this.#refusals.note(address, error)
    })
    await this.#distribution.start()
    this.#processes = new Processes(config.name, this.#distribution.identity.creation, agentOf)
    void this.#presence.follow(this.#ended.signal)
    await this.#look()
  }

  /** The nodes of this host can be written to before they have connected, and `peers` are connected to. */
  async #look(): Promise<void> {
    const { name, peers } = this.#options.config
    const host = name.slice(name.indexOf('@'))
    const here = await this.#mapper.names().catch(() => [])
    if (this.#ended.signal.aborted) return
    const there = new Set([...here.map((node) => node.name + host), ...Object.keys(peers)])
    there.delete(name)
    for (const peer of there) this.#at(peer)
    for (const [peer, { neighbour }] of this.#known) {
      if (neighbour.connected) continue
      if (Object.hasOwn(peers, peer)) void this.#distribution.dial(peer).catch(() => {})
      else if (!there.has(peer)) this.#forget(peer)
    }
    this.#timer = this.#inside.clock.after(LOOK, () => void this.#look())
  }

  #at(peer: string): Known {
    const known = this.#known.get(peer)
    if (known !== undefined) return known
    const { config, messageBytes } = this.#options
    const { clock, hosts } = this.#inside
    const { agents = [], region, zone } = config.peers[peer] ?? {}
    const guest = new Guest(this.#inside, peer, this.#presence, this.#losses, this.#calls)
    const neighbour = new Neighbour({
      ...{ peer, region, zone, clock, messageBytes, turn: this.#turn, tickTime: config.tickTime },
      ...{ processes: this.#processes, flags: this.#distribution.identity.flags, residents: guest },
      dial: () => this.#distribution.dial(peer),
      measured: (rtt) => hosts.measured(peer, rtt),
      up: () => {
        for (const agent of agents) hosts.announce(peer, agent)
      },
      down: (error) => {
        for (const agent of agents) hosts.withdraw(peer, agent)
        if (error instanceof MeshError && BREACHES.has(error.code)) this.#refusals.note(peer, error)
      }
    })
    this.#known.set(peer, { neighbour, guest })
    hosts.up(neighbour)
    return { neighbour, guest }
  }

  #forget(peer: string): void {
    this.#known.get(peer)?.guest.close()
    this.#known.delete(peer)
    this.#inside.hosts.down(peer)
  }

  #gone(agent: string): void {
    for (const { neighbour } of this.#known.values()) neighbour.gone(agent)
    this.#processes.end(agent)
  }

  async drain(): Promise<void> {
    await this.#calls.drain()
    // The last reply is written after its call has ended.
    await new Promise<void>((resolve) => this.#inside.clock.after(0, resolve))
  }

  async stop(): Promise<void> {
    this.#ended.abort()
    this.#timer?.cancel()
    this.#losses?.stop()
    this.#refusals?.stop()
    this.#certificates?.stop()
    this.#distribution?.stop()
    for (const { neighbour, guest } of this.#known.values()) {
      neighbour.close()
      guest.close()
    }
  }
}
