import * as v from 'valibot'
import type { Duration } from '../../base/units.ts'

/** Options under `transports.erlang`, which makes this node a member of an Erlang cluster. */
export interface ErlangOptions {
  /**
   * The Erlang node name, `name@host`. The host must resolve to this machine. Default `'phoenix@127.0.0.1'`, which only
   * local nodes can reach.
   */
  name?: string | undefined
  /** The cluster's shared secret. Default: the content of `cookieFile`. */
  cookie?: string | undefined
  /** Default `~/.erlang.cookie`. */
  cookieFile?: string | undefined
  /** The listen port, which is registered with epmd. Default: a free port. */
  port?: number | undefined
  /** The epmd port on every host. Default: `ERL_EPMD_PORT`, or 4369. */
  epmdPort?: number | undefined
  /**
   * TLS for clusters that run with `-proto_dist inet_tls`, as PEM strings or file paths. With `ca`, every peer needs a
   * certificate for the host in its node name.
   *
   * Default: no TLS, and local nodes only. `false` allows remote nodes without TLS. The cookie then authenticates
   * peers, but traffic can be read and modified in transit.
   */
  tls?: ErlangTlsOptions | false | undefined
  /** Silence in ms after which a peer counts as down. Must match the cluster's `net_ticktime`. Default 60,000. */
  tickTime?: Duration | undefined
  /** Nodes to stay connected to, by name. Other known nodes are connected on demand. */
  peers?: Readonly<Record<string, ErlangPeerOptions>> | undefined
}

export interface ErlangTlsOptions {
  cert: string
  key: string
  ca?: string | undefined
  /** Certificate revocation lists, one for each authority in `ca`. */
  crl?: string | undefined
}

export interface ErlangPeerOptions {
  /** Registered processes that agents can address by name alone. Default: none. */
  agents?: readonly string[] | undefined
  /** The peer's location, for topology-aware routing. By default it counts as remote. */
  region?: string | undefined
  zone?: string | undefined
}

const NAME = 'must be name@host, such as phoenix@127.0.0.1'
const PORT = 'must be a port'
const TICK = 'must be a whole number of ms from 1,000 to 3,600,000'

const name = v.pipe(v.string(NAME), v.regex(/^[\w-]{1,100}@[\w.:-]{1,150}$/, NAME))
const text = v.pipe(v.string('must be a string'), v.minLength(1, 'must not be empty'))
const port = v.pipe(v.number(PORT), v.integer(PORT), v.minValue(0, PORT), v.maxValue(65_535, PORT))

const peer = v.strictObject(
  {
    agents: v.optional(v.array(text, 'must be a list of names'), []),
    region: v.optional(text),
    zone: v.optional(text)
  },
  'must be an object'
)

const tls = v.strictObject({ cert: text, key: text, ca: v.optional(text), crl: v.optional(text) }, 'must be an object')

export const erlang = v.strictObject(
  {
    name: v.optional(name, 'phoenix@127.0.0.1'),
    cookie: v.optional(text),
    cookieFile: v.optional(text),
    port: v.optional(port),
    epmdPort: v.optional(port),
    tls: v.optional(v.lazy((given) => (given === false ? v.literal(false) : tls))),
    tickTime: v.optional(
      v.pipe(v.number(TICK), v.integer(TICK), v.minValue(1_000, TICK), v.maxValue(3_600_000, TICK)),
      60_000
    ),
    peers: v.optional(v.record(name, peer, 'must be an object'), {})
  },
  'must be an object'
)

/** The validated options, with defaults. */
export type ErlangConfig = v.InferOutput<typeof erlang>
