import type { PeerId } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import * as v from 'valibot'
import type { Endpoint } from '../../../protocols/datagram/messages.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Rule } from '../../core/authority/types.ts'
import type { OverlayOptions } from '../../core/overlay/options.ts'
import type { FormatRules } from '../../core/selection/format.ts'
import type { LinkFormat } from '../../runtime/delivery/data-formats.ts'
import type { RelayConfig } from '../../runtime/libp2p/relay.ts'
import type { Logger, LogLevel } from '../../runtime/telemetry/log.ts'
import type { ErlangConfig, ErlangOptions } from '../erlang/config.ts'
import type { Http2Config, Http2Options } from '../http2/config.ts'
import { refusedKey } from './keys.ts'
import type { LimitOptions, Limits } from './limits.ts'
import type { ObservabilityConfig, ObservabilityOptions } from './observability.ts'
import { node } from './schema.ts'
import type { SecurityConfig, SecurityOptions } from './security.ts'
import { keysAt } from './shape.ts'

export type { LimitOptions, Limits } from './limits.ts'

/** What `createNode` takes. Everything may be left out. */
export interface NodeOptions {
  /** A label for people, 1 to 128 characters; the identity is the PeerId. Default: the last eight characters of that. */
  name?: string | undefined
  /**
   * The folder that keeps the identity and whatever the node must not forget; one node has it at a time (`ERR_CONFIG`).
   * Left out: everything is in memory, and the next start has another identity.
   */
  dataDir?: string | undefined
  /**
   * Multiaddrs to listen on. Default `['/ip4/127.0.0.1/tcp/0']`, loopback and a port that the system chooses: until
   * authority rules exist a mesh serves whoever can connect, so a node is reachable from elsewhere only when it is told
   * to be (`'/ip4/0.0.0.0/tcp/4001'`, `'/ip4/0.0.0.0/udp/4001/quic-v1'`). An empty list is a node that only dials.
   */
  listen?: readonly (string | Multiaddr)[] | undefined
  /**
   * Where to join: multiaddrs, or the path of a file with one multiaddr a line (`#` begins a comment), read again at
   * each attempt. End them in `/p2p/<PeerId>`: without it whoever answers there is believed. Default none: the first node.
   */
  bootstrap?: string | readonly (string | Multiaddr)[] | undefined
  /** Where the node stands, for routing by topology: 1 to 128 characters. A zone is inside a region. Default none. */
  region?: string | undefined
  zone?: string | undefined
  /** False returns a stopped node. Default true. */
  start?: boolean | undefined
  transports?:
    | {
        /** TCP, Noise and Yamux. Default true; false neither listens nor dials by it. */
        tcp?: boolean | undefined
        /**
         * QUIC (RFC 9000), beside TCP or, with `tcp: false`, alone; peers that speak both are talked to over TCP unless another is
         * asked for. Default: whether `listen` has an address of it (`'/ip4/0.0.0.0/udp/4001/quic-v1'`).
         */
        quic?: boolean | undefined
        /**
         * UDP for small messages that are worth most now (`latency: 'realtime'`): `listen` is an IP address and a port, `'127.0.0.1:4002'`,
         * `'[::]:4002'`, with port 0 for one that the system chooses. Default none: these go over streams, as all others do. Nodes find
         * out by themselves whether datagrams get through.
         */
        datagram?: { listen: string } | undefined
        /** Agents of any language call in over HTTP/2, and agents beyond it are reached; see `Http2Options`. Default: neither. */
        http2?: Http2Options | undefined
        /** Makes this node one among Erlang nodes, whose processes and agents reach each other; see `ErlangOptions`. Default: none. */
        erlang?: ErlangOptions | undefined
      }
    | undefined
  /** Whether and for whom this node passes on bytes between hosts that cannot reach each other (circuit relay v2). */
  relay?:
    | {
        /** Default true: hosts of one mesh relay for each other. False takes no others' bytes; the node is relayed for all the same. */
        server?: boolean | undefined
        /** Who may keep a place here, and so be reached through this node. Default: whoever can connect. */
        peers?: readonly (string | PeerId)[] | undefined
        /** Places. Default 1,024 (a guess). */
        reservations?: number | undefined
        /** Bytes, both ways together, after which a relayed connection is cut. Default: no bound. */
        connectionBytes?: number | undefined
        /** ms after which a relayed connection is cut. Default: no bound. */
        connectionTime?: number | undefined
      }
    | undefined
  /**
   * For nodes behind address translation: asks peers whether they can dial this node (AutoNAT v2; the event `reachability`), and
   * makes relayed connections direct by hole punching (DCUtR). A node that can be dialled answers the others’ questions with it, so set
   * it on relays too. Default false.
   */
  nat?: boolean | undefined
  /**
   * The formats of `data` that this node speaks, the preferred first: it is what a peer gets that knows it, unless `formatFor`
   * says otherwise. Default `['messagepack', 'protobuf', 'json', 'erlang-term']` (the API).
   */
  formats?: readonly LinkFormat[] | undefined
  /**
   * The format for each of the specification's cases, where both ends know it; undefined: the first of `formats`. The message
   * and the operator are asked before the peer: a case further up wins.
   */
  formatFor?:
    | {
        /** In debug mode. Default `'json'`: a capture can be read. */
        debugging?: LinkFormat | undefined
        /** Where the message has a `dataschema`, by which its data may change. Default `'protobuf'` (the specification). */
        schemaEvolution?: LinkFormat | undefined
        /** To a node in the same language. Default undefined. */
        sameRuntime?: LinkFormat | undefined
        /** To any other. Default undefined. */
        otherLanguage?: LinkFormat | undefined
      }
    | undefined
  /** Whether data is compressed where that saves time, by its size, its kind and the distance; see `node.explain`. Default true. */
  compression?: boolean | undefined
  /**
   * Which connections the node keeps, and how broadcasts spread: see `OverlayOptions` for each overlay's parameters. Default `'auto'`: a
   * full mesh up to `limits.fullMesh` nodes, HyParView with Plumtree above. Every node should have the same; where they differ
   * `overlay-mixed` says so, and broadcasts go both ways.
   */
  overlay?: 'auto' | OverlayOptions | undefined
  /**
   * Logs the node's events to standard error, and writes data as JSON where the peer reads it, so that a capture can be
   * read (the specification's debug mode). Default false.
   */
  debug?: boolean | undefined
  /**
   * A pino-compatible logger that receives the node's events, rate-limited. `false` turns logging off.
   * Default: warnings and errors go to standard error.
   */
  logger?: Logger | false | undefined
  /** The lowest level logged. Default: `'debug'` with `logger` or `debug`, otherwise `PHOENIX_LOG_LEVEL` or `'warn'`. */
  logLevel?: LogLevel | undefined
  /**
   * The group of hosts that agree (Raft) on what the mesh as a whole must know: where agents are placed, what was delivered
   * in the coordinated mode, who joined and left. Every node is given the same list: it opens the group `'control-plane'` when it starts, as
   * a voter where the list names it, else as a client. `voters` are PeerIds, an odd number of hosts is best; they count at the group's
   * first start only, as with `node.consensus`. Default none: what needs a group and names none is refused with `ERR_NO_CONSENSUS`.
   */
  controlPlane?: { voters?: readonly (string | PeerId)[] | undefined } | undefined
  /**
  /**
   * Who may do what here: rules, or the path of a file of them in YAML or JSON, which is read again when it has changed. Once any rule
   * exists, what no rule allows is refused (`ERR_FORBIDDEN`); docs/security.md says how they read. Default none: open inside the mesh.
   */
  authority?: string | readonly RuleOptions[] | undefined
  /**
   * The pre-shared key of a private libp2p network, as text or by the name of its file (`phoenix keys swarm` makes one): nobody without it
   * gets a word in over TCP. `ERR_CONFIG` together with QUIC, whose package would ignore it. HTTP/2 and Erlang are not inside.
   */
  privateNetwork?: string | undefined
  /** Keys, what protects messages, and who may connect; see `SecurityOptions`. */
  security?: SecurityOptions | undefined
  /** What others see of the node; see `ObservabilityOptions`. Default: nobody sees anything. */
  observability?: ObservabilityOptions | undefined
  /** Bounds; see `Limits` for each default and its source. */
  limits?: LimitOptions | undefined
}

/** A rule as a program may write it: a PeerId as an object too. */
export type RuleOptions = Omit<Rule, 'from' | 'to'> & { from: string | PeerId; to: string | PeerId }
/** The options as the node uses them: checked, addresses as texts, every default filled in. */
export interface NodeConfig {
  readonly name: string | undefined
  readonly dataDir: string | undefined
  readonly listen: readonly string[]
  readonly bootstrap: readonly string[]
  /** Read, again at each attempt to join, beside `bootstrap`. */
  readonly bootstrapFile: string | undefined
  readonly region: string | undefined
  readonly zone: string | undefined
  readonly start: boolean
  readonly transports: {
    readonly tcp: boolean
    readonly quic: boolean
    readonly datagram?: { readonly listen: Endpoint } | undefined
    readonly http2?: Http2Config | undefined
    readonly erlang?: ErlangConfig | undefined
  }
  readonly relay: RelayConfig
  readonly nat: boolean
  readonly overlay: 'auto' | OverlayOptions
  readonly formats: readonly LinkFormat[]
  readonly formatFor: FormatRules
  readonly compression: boolean
  readonly debug: boolean
  readonly logger?: Logger | false | undefined
  readonly logLevel?: LogLevel | undefined
  readonly controlPlane: { readonly voters: readonly string[] }
  /** Rules, or the path of their file. */
  readonly authority: string | readonly Rule[]
  readonly privateNetwork: string | undefined
  readonly observability: ObservabilityConfig
  readonly security: SecurityConfig
  readonly limits: Readonly<Limits>
}

/**
 * Checks options and fills in the defaults.
 *
 * Throws `ERR_CONFIG` naming the first wrong key in `details.key` (`'limits.messageBytes'`, `'listen[1]'`); the message
 * has all of them, a line for each, and the errors of `cause` each with its key.
 */
export function resolveConfig(options: NodeOptions = {}): NodeConfig {
  if (Array.isArray(options)) {
    throw new MeshError('ERR_CONFIG', 'the configuration must be an object, not a list', { details: { key: '' } })
  }
  const result = v.safeParse(node, options)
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

/** One thing wrong with a configuration: `message` names the key already. */
export interface ConfigProblem {
  readonly key: string
  readonly message: string
}

/** All that `resolveConfig` found wrong, each with its own key, in what it threw. */
export function configProblems(error: MeshError): readonly ConfigProblem[] {
  const errors: MeshError[] = error.cause instanceof AggregateError ? error.cause.errors : [error]
  return errors.map(({ details, message }) => ({ key: String(details?.key ?? ''), message }))
}

/** Keys that are given as they are, and not by the name of a file, and addresses with a password. */
const SECRET_TEXT = /^\/key\/swarm\/|-----BEGIN [A-Z ]*PRIVATE KEY|^\w+:\/\/[^/]*@/

/** Whether nobody is to read that value in a log. */
export function isSecret(key: string, value: unknown): boolean {
  return /\b(passphrase|tokens?|cookie)\b/.test(key) || (typeof value === 'string' && SECRET_TEXT.test(value))
}

function describe(issue: v.BaseIssue<unknown>): ConfigProblem {
  const key = keyOf(issue)
  if (issue.type === 'strict_object' && issue.expected === 'never') {
    return { key, message: refusedKey(key, keysAt(node, (issue.path ?? []).slice(0, -1))) }
  }
  const subject = key === '' ? 'the configuration' : key
  return { key, message: `${subject} ${issue.message}${isSecret(key, issue.input) ? '' : shown(issue.input)}` }
}

/** `limits.messageBytes`, `listen[1]`; '' for the whole. */
export function keyOf(issue: v.BaseIssue<unknown>): string {
  let key = ''
  for (const { key: step } of issue.path ?? []) {
    if (typeof step === 'number') key += `[${step}]`
    else key += key === '' ? String(step) : `.${String(step)}`
  }
  return key
}

export function shown(input: unknown): string {
  if (input === undefined || typeof input === 'object' || typeof input === 'function') return ''
  const text = typeof input === 'string' ? JSON.stringify(input) : String(input)
  return `, not ${text.length > 80 ? `${text.slice(0, 80)}…` : text}`
}
