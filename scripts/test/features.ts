/**
 * The features, named like their folders in src/. A feature's tests are those in its own folder of test/, and every
 * file and simulation scenario whose name has a word that starts with one of these regular expressions.
 */
export const FEATURES: Readonly<Record<string, readonly string[]>> = {
  base: [],
  system: ['certificates', 'ports'],
  telemetry: ['tracing'],
  storage: ['disk', 'data-faults', 'folder', 'restore', 'spill', 'upgrade/data', 'cli/data', 'rollback'],
  network: ['connection', 'nat', 'quic\\b', 'integration/relay', 'transports', 'network', 'garbage', 'attacks/streams'],
  links: ['framing', 'flow', 'lanes', 'long-links'],
  membership: ['membership', 'joining', 'liveness', 'partial-views', 'large-mesh', 'sybils', 'protocols/overlay'],
  overlay: ['overlay', 'hyparview', 'plumtree', 'papers', 'broadcast'],
  directory: ['directory', 'hash-table', 'resolver'],
  selection: ['transport-ch', 'detour'],
  causality: ['causal', 'vector-clock'],
  messaging: [
    'messages',
    'envelope',
    'request',
    'point-to-point',
    'patterns',
    'matrix',
    'minimal-client',
    'typed-arrays',
    'errors',
    'thrown-values',
    'limits/decoded-bytes',
    'upgrade/wire'
  ],
  routing: ['routing', 'throttle'],
  security: [
    'attacks',
    'budgets/',
    'authority',
    'certificates',
    'key-rotation',
    'keys',
    'roles',
    'protect',
    'revocation',
    'proof',
    'delegation'
  ],
  datagram: ['datagram', 'real-time'],
  consensus: [
    'consensus',
    'raft',
    'control-plane',
    'voters',
    'rolling-update',
    'linearizab',
    'total-order',
    'companion',
    'coordinated'
  ],
  'rate-limits': ['rate'],
  delivery: [
    'at-least-once',
    'at-most-once',
    'exactly-once',
    'durable',
    'key-order',
    'scheduling',
    'integration/torture',
    'copied-folder'
  ],
  pubsub: ['publish', 'publication', 'topic', 'subscription', 'queue-group', 'slow-consumer'],
  gossip: ['gossip', 'rumour'],
  contracts: ['contract', 'schema', 'small-heap'],
  agent: [
    'acceptance/agents',
    'handlers',
    'overflow',
    'placement',
    'callback-context',
    'job-engine',
    'worker-pool',
    'warnings'
  ],
  pipeline: ['pipeline', 'integration/processes'],
  jobs: ['job', 'replicated-tasks', 'agent-backend'],
  monitoring: ['monitoring'],
  gateways: ['gateway', 'http', 'mcp', 'erlang', 'examples/python'],
  node: ['node', 'configuration', 'stop', 'cluster'],
  dashboard: [],
  cli: [],
  testing: ['test-kit', 'conformance/', 'simulation/campaign']
}
