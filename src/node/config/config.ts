/** The options of `createNode()`, and their validation into a complete configuration. */

import type { PeerId } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import * as v from 'valibot'
import type { Endpoint } from '../../../protocols/datagram/messages.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { keyOf, rejectedValueSuffix } from '../../base/config-schema.ts'
import type { LimitOptions, Limits } from '../../base/limits.ts'
import type { Duration, Size } from '../../base/units.ts'
import type { A2aConfig, A2aOptions } from '../../gateways/a2a/config.ts'
import type { ErlangConfig, ErlangOptions } from '../../gateways/erlang/config.ts'
import type { Http2Config, Http2Options } from '../../gateways/http2/config.ts'
import type { McpOptions } from '../../gateways/mcp/config.ts'
import type { LinkFormat } from '../../messaging/outgoing/data-formats.ts'
import type { RelayConfig } from '../../network/core/options.ts'
import type { Libp2pModules } from '../../network/modules.ts'
import type { OverlayOptions } from '../../overlay/core/options.ts'
import type { Rule } from '../../security/authorization/core/types.ts'
import type { RuleOptions } from '../../security/authorization/rules.ts'
import type { FormatRules } from '../../selection/core/format.ts'
import type { Logger, LogLevel } from '../../telemetry/log.ts'
import { hasTicket } from '../../telemetry/ticket-text.ts'
import type { ObservabilityConfig, ObservabilityOptions } from './observability.ts'
import { node } from './schema.ts'
import type { SecurityConfig, SecurityOptions } from './security.ts'
import { keysAt, mapValues } from './shape.ts'
import { refusedKey } from './unknown-keys.ts'
import { readUnit, unitOf } from './values.ts'

/** Options of `createNode()`. All are optional. */
export interface NodeOptions {
  /**
   * A display name of 1 to 128 characters. Nodes are identified by peer ID. Default: the last eight characters of the
   * peer ID.
   */
  name?: string | undefined
  /**
   * The folder for the node's identity and persistent data. Only one node can use it at a time (`ERR_CONFIG`). Without
   * it, everything is kept in memory and each start creates a new identity.
   */
  dataDir?: string | undefined
  /**
   * Addresses to listen on, such as `'0.0.0.0:4001'` (TCP), `'ws://0.0.0.0:4002'` or `'/ip4/0.0.0.0/udp/4001/quic-v1'`.
   * A string may hold several, separated by commas. With an empty list, the node only dials.
   *
   * Default `['/ip4/127.0.0.1/tcp/0']`, a free port on loopback, because a node without `authority` rules serves every
   * peer that can connect.
   */
  listen?: readonly (string | Multiaddr)[] | undefined
  /**
   * The addresses at which peers can dial this node, as `host:port`, WebSocket URLs or multiaddrs. Set this behind a port
   * mapping or a reverse proxy. Default: the listen addresses.
   */
  announce?: readonly (string | Multiaddr)[] | undefined
  /**
   * The nodes to join through, as `host:port`, WebSocket URLs or multiaddrs, or the path of a file with one per line.
   * The file may have `#` comments and is reread on each attempt. End each address in `/p2p/<PeerId>`, or any node at
   * that address is trusted. Omit this option on the first node.
   */
  bootstrap?: string | readonly (string | Multiaddr)[] | undefined
  /**
   * Makes this node the issuer of a new mesh, which admits only hosts with a ticket from `node.hosts.invite()`. It needs
   * `dataDir`, and changes nothing if that folder has a mesh. `listen` then defaults to port 4001 of all interfaces.
   */
  createMesh?: boolean | undefined
  /**
   * A ticket from `phoenix invite`. The node gets a certificate of its own, listens on all interfaces and traverses NAT.
   * With `dataDir`, later starts need no ticket. The start rejects with `ERR_UNTRUSTED` if the ticket is refused, and
   * with `ERR_PEER_UNREACHABLE` if the issuer stays away for a minute.
   */
  join?: string | undefined
  /** The node's region, 1 to 128 characters. Routing prefers nearby instances. */
  region?: string | undefined
  /** The node's zone within its region, 1 to 128 characters. */
  zone?: string | undefined
  /** If false, the node does not start until `node.start()` is called. Default true. */
  start?: boolean | undefined
  /** The transports and gateways to enable. Default: TCP. */
  transports?:
    | {
        /** TCP with Noise and Yamux, for both listening and dialling. Default true. */
        tcp?: boolean | undefined
        /**
         * The code that encrypts and multiplexes all connections except QUIC. `'stock'` selects the packages
         * `@chainsafe/libp2p-noise` and `@libp2p/yamux`, which are slower. Both speak the same protocols, so a mesh can
         * mix them. Default `'built-in'`.
         */
        implementation?: 'built-in' | 'stock' | undefined
        /**
         * QUIC (RFC 9000), alongside TCP or instead of it. Peers that support both use TCP unless QUIC is selected.
         * Default: true if `listen` has a QUIC address.
         */
        quic?: boolean | undefined
        /**
         * UDP for small messages sent with `latency: 'realtime'`. `listen` is an IP address and port, such as
         * `'127.0.0.1:4002'` or `'[::]:4002'`; port 0 picks a free port. Nodes detect whether datagrams get through,
         * and otherwise use streams. Default: off.
         */
        datagram?: { listen: string } | undefined
        /** The HTTP/2 gateway, for clients in any language and for calling agents outside the mesh. Default: off. */
        http2?: Http2Options | undefined
        /** Joins a Distributed Erlang cluster, so agents and Erlang processes can exchange messages. Default: off. */
        erlang?: ErlangOptions | undefined
      }
    | undefined
  /** The timers of QUIC connections. `transports.quic` enables QUIC. */
  quic?:
    | {
        /** Closes a connection after this many ms without a packet. The lower value of the two nodes applies. Default 30,000. */
        idleTimeout?: Duration | undefined
        /**
         * Sends a keep-alive after this many ms without a packet. It must be below `idleTimeout`. Default: 15,000, or half
         * of `idleTimeout` if that is less.
         */
        keepAlive?: Duration | undefined
      }
    | undefined
  /** Additional libp2p modules. `security.connections` and `privateNetwork` apply to their connections too. */
  libp2p?: Libp2pModules | undefined
  /** Relaying for peers that cannot connect to each other directly (circuit relay v2). */
  relay?:
    | {
        /** Whether this node relays for others. It can use other relays either way. Default true. */
        server?: boolean | undefined
        /** The peers that may hold a reservation and so be reached through this node. Default: all. */
        peers?: readonly (string | PeerId)[] | undefined
        /** The maximum number of reservations. Default 1,024. */
        reservations?: number | undefined
        /** Closes a relayed connection after this many bytes, counting both directions. Default: unlimited. */
        connectionBytes?: Size | undefined
        /** Closes a relayed connection after this many ms. Default: unlimited. */
        connectionTime?: Duration | undefined
      }
    | undefined
  /**
   * Enables NAT traversal. The node asks peers whether they can dial it (AutoNAT v2, reported by `reachability` events)
   * and upgrades relayed connections by hole punching (DCUtR). Enable it on relays too, so that they answer these
   * probes. Default false.
   */
  nat?: boolean | undefined
  /**
   * The supported encodings of `data`, in order of preference. A peer gets the first one it supports, unless
   * `formatFor` applies. Default `['messagepack', 'protobuf', 'json', 'erlang-term']`.
   */
  formats?: readonly LinkFormat[] | undefined
  /**
   * Overrides `formats` in specific cases, provided both nodes support the format. If several cases apply, the first
   * one listed here wins.
   */
  formatFor?:
    | {
        /** Used when `debug` is on. Default `'json'`, which is readable in captures. */
        debugging?: LinkFormat | undefined
        /** Used for messages with a `dataschema`. Default `'protobuf'`. */
        schemaEvolution?: LinkFormat | undefined
        /** Used for peers written in the same language. Default: unset. */
        sameRuntime?: LinkFormat | undefined
        /** Used for peers written in another language. Default: unset. */
        otherLanguage?: LinkFormat | undefined
      }
    | undefined
  /**
   * Compresses data when that should save time, judging by its size, its kind and the distance to the peer.
   * `node.explain()` shows the decision. Default true.
   */
  compression?: boolean | undefined
  /**
   * The overlay topology, which determines the connections kept and how broadcasts spread. Default `'auto'`: a full
   * mesh up to `limits.fullMesh` nodes, and HyParView with Plumtree beyond that.
   *
   * Use the same value on every node. If nodes differ, they emit `overlay-mixed` and broadcast over both overlays.
   */
  overlay?: 'auto' | OverlayOptions | undefined
  /** Options of rumours, shared maps and shared sets. */
  gossip?:
    | {
        /** The time between anti-entropy rounds, which repair what a broadcast has missed, in ms. Default 1,000. */
        interval?: Duration | undefined
      }
    | undefined
  /** Logs all events to standard error, and encodes data as JSON for peers that support it. Default false. */
  debug?: boolean | undefined
  /**
   * A pino-compatible logger that receives the node's events, rate-limited. `false` turns logging off.
   * Default: warnings and errors go to standard error.
   */
  logger?: Logger | false | undefined
  /**
   * The lowest level logged. Default: `'debug'` with `logger` or `debug`, otherwise `PHOENIX_LOG_LEVEL` or `'warn'`.
   */
  logLevel?: LogLevel | undefined
  /**
   * The Raft group that keeps replicated jobs, agent placement, coordinated deliveries and total order. Set `expect` on
   * the nodes that should hold it. All other nodes find it through the mesh and need no setting.
   *
   * Without a control plane, calls that need one fail with `ERR_NO_CONSENSUS` after their timeout.
   */
  controlPlane?:
    | {
        /**
         * The number of voters: 3 in production, and 1 for development. The group forms once this many nodes with the
         * same value have met. Further such nodes stand by. Needs `dataDir`.
         */
        expect?: number | undefined
        /**
         * How long a voter must be dead before a standby replaces it, in ms. Default 600,000. `Infinity` means never.
         */
        replaceAfter?: number | undefined
        /**
         * The initial voters by peer ID, instead of `expect`. The list must be the same on every node that has one.
         * Such a node opens the group `'control-plane'` at start-up, as a voter if listed and otherwise as a client.
         */
        voters?: readonly (string | PeerId)[] | undefined
      }
    | undefined
  /**
   * Access rules, or the path of a YAML or JSON rules file, which is reloaded when it changes. Once any rule exists,
   * everything that no rule allows fails with `ERR_FORBIDDEN`. See docs/security.md. Default: everything is allowed
   * within the mesh.
   */
  authority?: string | readonly RuleOptions[] | undefined
  /**
   * The pre-shared key of a private libp2p network, or the path of its file. Create one with `phoenix keys swarm`.
   * Peers without the key cannot connect over TCP. The key does not protect the HTTP/2 and Erlang gateways. It cannot
   * be combined with QUIC (`ERR_CONFIG`), which would ignore it.
   */
  privateNetwork?: string | undefined
  /** Key management, required message protection and connection filtering. */
  security?: SecurityOptions | undefined
  /** The Prometheus endpoint and OpenTelemetry tracing. Default: both off. */
  observability?: ObservabilityOptions | undefined
  /** Serves agents to MCP clients, and hosts MCP servers as agents. Default: off. */
  mcp?: McpOptions | undefined
  /** Serves agents to A2A clients, and makes remote A2A agents callable. Default: off. */
  a2a?: A2aOptions | undefined
  /** Size limits and timeouts. See `Limits` for the defaults. */
  limits?: LimitOptions | undefined
}
/** Validated `NodeOptions`, with defaults filled in and addresses as strings. */
export interface NodeConfig {
  readonly name: string | undefined
  readonly dataDir: string | undefined
  readonly listen: readonly string[]
  readonly announce?: readonly string[] | undefined
  readonly libp2p?: Libp2pModules | undefined
  readonly bootstrap: readonly string[]
  /** A file of bootstrap addresses, reread on each attempt to join. */
  readonly bootstrapFile: string | undefined
  readonly createMesh?: boolean | undefined
  /** Left out of `node.config`. */
  readonly join?: string | undefined
  readonly region: string | undefined
  readonly zone: string | undefined
  readonly start: boolean
  readonly transports: {
    readonly tcp: boolean
    readonly implementation?: 'built-in' | 'stock' | undefined
    readonly quic: boolean
    readonly datagram?: { readonly listen: Endpoint } | undefined
    readonly http2?: Http2Config | undefined
    readonly erlang?: ErlangConfig | undefined
  }
  readonly quic: { readonly idleTimeout: number; readonly keepAlive: number }
  readonly relay: RelayConfig
  readonly nat: boolean
  readonly overlay: 'auto' | OverlayOptions
  readonly gossip: { readonly interval: number }
  readonly formats: readonly LinkFormat[]
  readonly formatFor: FormatRules
  readonly compression: boolean
  readonly debug: boolean
  readonly logger?: Logger | false | undefined
  readonly logLevel?: LogLevel | undefined
  readonly controlPlane: {
    readonly voters: readonly string[]
    readonly expect?: number | undefined
    readonly replaceAfter: number
  }
  /** Rules, or the path of their file. */
  readonly authority: string | readonly Rule[]
  readonly privateNetwork: string | undefined
  readonly mcp?: McpOptions | undefined
  readonly observability: ObservabilityConfig
  readonly a2a?: A2aConfig | undefined
  readonly security: SecurityConfig
  readonly limits: Readonly<Limits>
}

/**
 * Validates options and fills in the defaults.
 *
 * Throws `ERR_CONFIG` with the first invalid key in `details.key`, such as `'listen[1]'`. The message has one line per
 * problem, and `cause` aggregates one error per problem.
 */
export function resolveConfig(options: NodeOptions = {}): NodeConfig {
  if (Array.isArray(options)) {
    throw new MeshError('ERR_CONFIG', 'the configuration must be an object, not a list', { details: { key: '' } })
  }
  const result = v.safeParse(node, mapValues(node, options, readUnit))
  if (result.success) return result.output
  const problems = result.issues.map(describe)
  const [first] = problems
  throw new MeshError('ERR_CONFIG', problems.map((problem) => problem.message).join('\n'), {
    details: { key: first?.key ?? '' },
    cause: new AggregateError(
      problems.map(({ key, message }) => new MeshError('ERR_CONFIG', message, { details: { key } }))
    )
  })
}

/** One configuration error. `message` includes the key. */
export interface ConfigProblem {
  readonly key: string
  readonly message: string
}

/** Extracts the individual problems from an error thrown by `resolveConfig`. */
export function configProblems(error: MeshError): readonly ConfigProblem[] {
  const errors: MeshError[] = error.cause instanceof AggregateError ? error.cause.errors : [error]
  return errors.map(({ details, message }) => ({ key: String(details?.key ?? ''), message }))
}

/** Matches inline private keys and URLs with credentials. */
const SECRET_TEXT = /\/key\/swarm\/|-----BEGIN [A-Z ]*PRIVATE KEY|^\w+:\/\/[^/]*@/
/** MCP servers and A2A agents take their API keys in any of these. */
const BRIDGE_SECRET_KEY = /^mcp\.servers\..*\.(args|env|headers|url|serverUrl|httpUrl)\b|^a2a\.agents\./

/** Whether the value must be kept out of logs and error messages. */
export function isSecret(key: string, value: unknown): boolean {
  if (BRIDGE_SECRET_KEY.test(key) || key === 'join' || (typeof value === 'string' && hasTicket(value))) return true
  return /\b(passphrase|tokens?|cookie)\b/.test(key) || (typeof value === 'string' && SECRET_TEXT.test(value))
}

function describe(issue: v.BaseIssue<unknown>): ConfigProblem {
  const key = keyOf(issue)
  if (issue.type === 'strict_object' && issue.expected === 'never') {
    return { key, message: refusedKey(key, keysAt(node, (issue.path ?? []).slice(0, -1))) }
  }
  const unit = unitOf(issue)
  const alternative = unit === undefined ? '' : `, or have a unit as in ${unit.example}`
  const subject = key === '' ? 'the configuration' : key
  return {
    key,
    message: `${subject} ${issue.message}${alternative}${isSecret(key, issue.input) ? '' : rejectedValueSuffix(issue.input)}`
  }
}
