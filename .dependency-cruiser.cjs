// Import rules, checked by `npm run layers`. Type-only imports count.

/**
 * The folders of src/ by tier, lowest first. A folder may import protocols/ and the folders listed before it, which
 * also rules out cycles between features.
 */
const LAYERS = Object.values({
  foundation: ['base', 'system', 'telemetry', 'storage'],
  network: ['network', 'links', 'membership', 'overlay', 'directory'],
  routingAndSecurity: ['selection', 'causality', 'messaging', 'routing', 'security', 'datagram'],
  patterns: ['consensus', 'rate-limits', 'delivery', 'pubsub', 'gossip', 'contracts', 'agent', 'pipeline', 'jobs'],
  gateways: ['monitoring', 'gateways'],
  node: ['node', 'dashboard', 'cli', 'testing', 'ai']
}).flat()

/** The folders of src/pubsub/ that all ways build on, lowest first. */
const PUBSUB_SHARED = ['core', 'common', 'interest', 'subscription']

/** The ways of src/pubsub/, each with the other ways that it may import. */
const PUBSUB_WAYS = {
  local: [],
  direct: [],
  broadcast: [],
  log: [],
  cursor: ['log'],
  reader: ['log', 'cursor'],
  queue: ['log', 'cursor'],
  replicated: ['log', 'cursor', 'reader', 'queue']
}

/** Sub-folders, lowest first. None imports a later one. Entry points and shared types stay in the parent folder. */
const SUB_FOLDERS = {
  'protocols/envelope': ['bytes', 'values', 'message', 'json', 'messagepack', 'header', 'control'],
  'src/agent': ['state', 'mailbox', 'sending', 'handlers'],
  'src/base/core': ['collections', 'flow'],
  'src/cli/commands': ['messaging', 'inspect', 'security'],
  'src/consensus/replica': ['store', 'apply'],
  'src/delivery/sender': ['ids', 'pools', 'sends', 'attempts', 'outbox', 'dead-letters', 'scheduled'],
  'src/gateways/a2a': ['tasks', 'remote'],
  'src/gateways/http2': ['listener', 'openapi'],
  'src/gateways/mcp': ['transports', 'host', 'catalog', 'calls', 'serve'],
  'src/membership/core': ['view', 'failures'],
  'src/messaging': ['options', 'outgoing', 'point-to-point', 'calls'],
  'src/network': ['crypto', 'dialing'],
  'src/storage': ['log', 'store', 'spill', 'folder', 'backup']
}

/** Paths under src/ that may use sockets, files, cryptography or libp2p directly. */
const IO_ALLOWED = [
  'base/ports', // types only
  'system/',
  'storage/',
  'network/',
  'membership/bootstrap',
  'security/(channel|hosts|keys|roles|sealed)/',
  'datagram/packet-cipher',
  'consensus/replica/',
  'delivery/sender/ids/digest',
  '(base/interner|contracts/summaries)', // only a hash
  'gateways/',
  'dashboard/assets',
  'cli/(checks/|settings/|identity|payload)'
]

/** The one upward import: a node loads the operations of the CLI when the first command connects. */
const COMMAND_SERVER = '^src/node/commands\\.ts$'

const CORE = '^src/.+/core/'
const REPLICATED_STATE = '^src/consensus/core/state/'
const PROTOCOL_TYPES = '^protocols/(errors|envelope/message/message|[^/]+/(messages?|constants))\\.ts$'

const inFolders = (folders) => `^src/(${folders.join('|')})/`
const inPubsub = (folders) => `^src/pubsub/(${folders.join('|')})/`

/** The files directly in src/pubsub/ use the ways. Of those files, a way imports only its contract, way.ts. */
const pubsubRules = [
  ...PUBSUB_SHARED.map((folder, index) => ({
    name: `no-upward-import-from-pubsub-${folder}`,
    from: { path: inPubsub([folder]) },
    to: { path: '^src/pubsub/', pathNot: inPubsub(PUBSUB_SHARED.slice(0, index + 1)) }
  })),
  ...Object.entries(PUBSUB_WAYS).map(([way, others]) => ({
    name: `no-unlisted-import-from-pubsub-${way}`,
    from: { path: inPubsub([way]) },
    to: { path: '^src/pubsub/', pathNot: [inPubsub([...PUBSUB_SHARED, way, ...others]), '^src/pubsub/way\\.ts$'] }
  })),
  {
    name: 'no-unlisted-pubsub-folder',
    comment: 'Add the new folder to PUBSUB_SHARED or PUBSUB_WAYS.',
    from: { path: '^src/pubsub/[^/]+/', pathNot: inPubsub([...PUBSUB_SHARED, ...Object.keys(PUBSUB_WAYS)]) },
    to: {}
  },
  {
    name: 'pubsub-paths-know-no-way',
    comment: 'The send and receive paths reach the ways only through way.ts.',
    from: { path: '^src/pubsub/(way|context|publisher|receiver|topic-routes|publish-buffer)\\.ts$' },
    to: { path: inPubsub(Object.keys(PUBSUB_WAYS)) }
  }
]

const rules = [
  ...LAYERS.map((layer, index) => ({
    name: `no-upward-import-from-${layer}`,
    from: { path: inFolders([layer]), pathNot: COMMAND_SERVER },
    to: { path: '^src/', pathNot: inFolders(LAYERS.slice(0, index + 1)) }
  })),
  ...pubsubRules,
  ...Object.entries(SUB_FOLDERS).flatMap(([parent, folders]) =>
    folders.slice(0, -1).map((folder, index) => ({
      name: `no-upward-import-from-${parent}/${folder}`,
      from: { path: `^${parent}/${folder}/` },
      to: { path: `^${parent}/(${folders.slice(index + 1).join('|')})/` }
    }))
  ),
  {
    name: 'no-unlisted-folder',
    comment: 'Add the new folder to LAYERS.',
    from: { path: '^src/', pathNot: [inFolders(LAYERS), '^src/index\\.ts$'] },
    to: {}
  },
  {
    name: 'protocols-stand-alone',
    comment: 'protocols/ is all that a port to another language needs.',
    from: { path: '^protocols/' },
    to: { path: '^src/' }
  },
  {
    name: 'core-is-pure',
    comment: 'State machines import no drivers, packages or Node.js modules.',
    from: { path: CORE },
    to: { pathNot: [CORE, '^protocols/'] }
  },
  {
    name: 'core-uses-no-codecs',
    comment: 'State machines may import the message types, constants and errors of a protocol.',
    from: { path: CORE, pathNot: REPLICATED_STATE },
    to: { path: '^protocols/', pathNot: PROTOCOL_TYPES }
  },
  {
    name: 'replicated-state-uses-only-messagepack',
    comment: 'Replicas agree on bytes, so replicated state may also encode MessagePack and message ids.',
    from: { path: REPLICATED_STATE },
    to: {
      path: '^protocols/',
      pathNot: [PROTOCOL_TYPES, '^protocols/envelope/(messagepack/messagepack|message/id)\\.ts$']
    }
  },
  {
    name: 'no-direct-io',
    comment: 'Use the interfaces in src/base/ports.ts, so that the code also runs in a simulation.',
    from: { path: '^src/', pathNot: IO_ALLOWED.map((path) => `^src/${path}`) },
    to: { path: '^(node:)?(net|tls|dgram|fs|fs/promises|crypto|http|http2)$|node_modules/(@chainsafe|libp2p/)' }
  },
  {
    name: 'ai-sdk-is-optional',
    comment: 'Only phoenix-mesh/ai may need the optional peer.',
    from: { path: '^(src|protocols)/', pathNot: '^src/ai/' },
    to: { path: '^src/ai/|node_modules/(ai|@ai-sdk)/' }
  },
  { name: 'scripts-and-tests-are-leaves', from: { path: '^(src|protocols)/' }, to: { path: '^(scripts|test)/' } }
]

module.exports = {
  forbidden: rules.map((rule) => ({ severity: 'error', ...rule })),
  options: {
    doNotFollow: { path: 'node_modules' },
    skipAnalysisNotInRules: true,
    tsPreCompilationDeps: true,
    tsConfig: { fileName: 'tsconfig.json' },
    enhancedResolveOptions: {
      exportsFields: ['exports'],
      conditionNames: ['phoenix-source', 'import', 'types', 'node', 'default'],
      extensions: ['.ts', '.js', '.json']
    }
  }
}
