/** The validation schema of `NodeOptions`. */

import * as v from 'valibot'
import { propertyOf } from '../../../protocols/errors.ts'
import { MAX_MEMBERS } from '../../../protocols/raft/constants.ts'
import { flag, whole } from '../../base/config-schema.ts'
import { limits } from '../../base/limits.ts'
import { a2a } from '../../gateways/a2a/config.ts'
import { mcp } from '../../gateways/mcp/config.ts'
import { gossip } from '../../gossip/config.ts'
import { authority } from '../../security/authorization/config.ts'
import { LOG_LEVELS, type Logger } from '../../telemetry/log.ts'
import { hasTicket } from '../../telemetry/ticket-text.ts'
import { announce, bootstrap, listen, supportedListen } from './addresses.ts'
import { observability } from './observability.ts'
import { overlay } from './overlay.ts'
import { peer } from './peer.ts'
import { security } from './security.ts'
import { defaultListen, libp2p, listenable, quic, relay, speaksQuic, transports } from './transports.ts'

const FORMATS = ['messagepack', 'protobuf', 'json', 'erlang-term'] as const

const LABEL = 'must be a string of 1 to 128 characters on one line'
const label = v.optional(
  v.pipe(v.string(LABEL), v.minLength(1, LABEL), v.maxLength(128, LABEL), v.regex(/^\P{Cc}*$/u, LABEL))
)

const PATH = 'must be the path of a folder'
const path = v.optional(v.pipe(v.string(PATH), v.minLength(1, PATH), v.regex(/^[^\0]*$/, PATH)))

const format = v.picklist(FORMATS, 'must be messagepack, protobuf, json or erlang-term')

const formats = v.pipe(
  v.array(format, 'must be a list of formats'),
  v.minLength(1, 'must name at least one format'),
  v.check((names) => new Set(names).size === names.length, 'must not name a format twice')
)

const formatFor = v.strictObject(
  {
    debugging: v.optional(format, 'json'),
    schemaEvolution: v.optional(format, 'protobuf'),
    sameRuntime: v.optional(v.union([format, v.undefined()])),
    otherLanguage: v.optional(v.union([format, v.undefined()]))
  },
  'must be an object'
)

const REPLACE_AFTER = 'must be a number of milliseconds, at least 1000, or Infinity'

const controlPlane = v.strictObject(
  {
    voters: v.optional(
      v.pipe(
        v.array(peer, 'must be a list of PeerIds'),
        v.maxLength(MAX_MEMBERS, `must name at most ${MAX_MEMBERS} PeerIds`),
        v.check((peers) => new Set(peers).size === peers.length, 'must not name a PeerId twice')
      ),
      []
    ),
    expect: v.optional(whole('voters', 1, MAX_MEMBERS)),
    replaceAfter: v.optional(v.pipe(v.number(REPLACE_AFTER), v.minValue(1_000, REPLACE_AFTER)), 600_000)
  },
  'must be an object'
)

const KEY = 'must be the key of a private network or the path of its file'
const privateNetwork = v.optional(v.pipe(v.string(KEY), v.minLength(1, KEY), v.regex(/^[^\0]*$/, KEY)))

const logger = v.custom<Logger | false>(
  (given) =>
    given === false ||
    ['debug', 'info', 'warn', 'error'].every((level) => typeof propertyOf(given, level) === 'function'),
  'must be false or a logger with the methods debug, info, warn and error'
)

const options = v.strictObject(
  {
    name: label,
    dataDir: path,
    listen: v.optional(listen),
    announce: v.optional(announce, []),
    bootstrap: v.optional(bootstrap, []),
    createMesh: v.optional(flag, false),
    join: v.optional(
      v.string('must be the text of a ticket: the output of `phoenix invite`, or `ticket` from `hosts.invite()`')
    ),
    region: label,
    zone: label,
    start: v.optional(flag, true),
    transports: v.optional(transports, {}),
    quic: v.optional(quic, {}),
    libp2p: v.optional(libp2p),
    relay: v.optional(relay, {}),
    nat: v.optional(flag, false),
    overlay: v.optional(overlay, 'auto'),
    gossip: v.optional(gossip, {}),
    formats: v.optional(formats, [...FORMATS]),
    formatFor: v.optional(formatFor, {}),
    compression: v.optional(flag, true),
    debug: v.optional(flag, false),
    logger: v.optional(logger),
    logLevel: v.optional(v.picklist(LOG_LEVELS, `must be one of ${LOG_LEVELS.join(', ')}`)),
    controlPlane: v.optional(controlPlane, {}),
    authority: v.optional(authority, []),
    privateNetwork,
    security: v.optional(security, {}),
    observability: v.optional(observability, {}),
    mcp: v.optional(mcp),
    a2a: v.optional(a2a),
    limits: v.optional(limits, {})
  },
  'must be an object'
)

/** The root schema. Adds the checks that span several keys and produces a `NodeConfig`. */
export const node = v.pipe(
  options,
  v.forward(
    v.check(
      ({ a2a, transports }) => !a2a?.expose.length || transports.http2?.listen !== undefined,
      'needs transports.http2.listen (--http) to expose agents'
    ),
    ['a2a']
  ),
  supportedListen(),
  v.forward(
    v.check(
      ({ createMesh, dataDir, join }) => !createMesh || (dataDir !== undefined && join === undefined),
      ({ input }) =>
        input.join === undefined
          ? "needs a dataDir, which keeps the mesh's authority"
          : 'cannot be combined with join: the first node creates the mesh, and the others join it'
    ),
    ['createMesh']
  ),
  v.forward(
    v.check(
      ({ bootstrap }) => Array.isArray(bootstrap) || !hasTicket(bootstrap.file),
      'takes addresses. Pass a ticket as join (--join)'
    ),
    ['bootstrap']
  ),
  v.forward(
    v.check(
      ({ controlPlane: { expect, voters } }) => expect === undefined || voters.length === 0,
      'cannot be combined with controlPlane.voters (--voter): remove one of them'
    ),
    ['controlPlane', 'expect']
  ),
  v.forward(
    v.check(
      ({ controlPlane, dataDir }) => controlPlane.expect === undefined || dataDir !== undefined,
      'needs a dataDir, because a voter must keep its log across restarts'
    ),
    ['controlPlane', 'expect']
  ),
  v.forward(
    v.check(
      ({ mcp, transports }) => !mcp?.expose?.length || transports.http2?.listen !== undefined,
      'needs an HTTP listener: set transports.http2.listen or pass --http'
    ),
    ['mcp', 'expose']
  ),
  v.forward(
    v.check(
      ({ listen, transports }) => transports.tcp || !listen?.some((address) => listenable(address) === 'tcp'),
      'must have no TCP address without transports.tcp'
    ),
    ['listen']
  ),
  v.forward(
    v.check(
      ({ listen, transports }) =>
        transports.quic !== false || !listen?.some((address) => listenable(address) === 'quic'),
      'must have no QUIC address without transports.quic'
    ),
    ['listen']
  ),
  v.transform(({ transports, ...rest }) => ({
    ...rest,
    transports: { ...transports, quic: speaksQuic(transports.quic, rest.listen) }
  })),
  v.forward(
    v.check(
      ({ privateNetwork: key, transports }) => key === undefined || !transports.quic,
      'cannot be combined with QUIC, which would admit peers without the key'
    ),
    ['privateNetwork']
  ),
  v.transform(({ listen, bootstrap, name, dataDir, region, zone, privateNetwork: key, ...rest }) => ({
    ...rest,
    name,
    dataDir,
    region,
    zone,
    privateNetwork: key,
    listen: listen ?? defaultListen(rest.transports),
    bootstrap: Array.isArray(bootstrap) ? bootstrap : [],
    bootstrapFile: Array.isArray(bootstrap) ? undefined : bootstrap.file
  }))
)
