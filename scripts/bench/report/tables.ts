/** The contents of the generated tables in docs/speed.md, keyed by the name in a `<!-- table NAME -->` marker. */

/** `id` is `case/baseline`. */
export type TableRow = readonly [id: string, measured: string, baseline: string]
type Tables = Readonly<Record<string, readonly TableRow[]>>

/** How often every row is measured, unless `--runs` asks for more. */
export const DOCUMENTED_RUNS = 3

const NATS = 'NATS over TLS'
const GRPC = 'gRPC stream'
const CELERY = 'Celery on Redis'
const ZEROMQ = 'ZeroMQ CURVE'
/** It replicates and syncs as the mesh does, so the chart and the summary show it even if a single server is faster. */
export const LIKE_FOR_LIKE = 'Restate, three nodes'
const STEP_PEERS = { 'restate-3': LIKE_FOR_LIKE, 'restate-1': 'Restate, one node', dbos: 'DBOS on PostgreSQL' }
const PLAIN_JOB = 'From `send()` to a handler'
const NO_JOBS = 'Without them'
const TURN_10 = 'Turn 10'
const LIBP2P = { libp2p: 'Stock libp2p', 'libp2p-deduplicated': 'libp2p, deduplicated' }
const UNSYNCED = { 'jetstream-unsynced': 'JetStream, not synced' }
const JETSTREAM = { ...UNSYNCED, jetstream: 'JetStream, synced' }
const DIRECT = { direct: 'Direct reply streams' }

const against = (name: string, measured: string, peers: Record<string, string>): TableRow[] =>
  Object.entries(peers).map(([contender, peer]) => [`${name}/${contender}`, measured, peer])

/** Comparisons with other systems. The chart and the summary show each of these cases against its best peer. */
export const SIDE_BY_SIDE: Tables = {
  peers: [
    ['peer-one-way/nats', 'At-most-once messages', NATS],
    ...against('peer-durable', 'Durable messages', {
      jetstream: 'JetStream, not synced, minimal client',
      'nats-jetstream': 'JetStream, not synced, official client'
    }),
    ...against('peer-requests', 'Requests', { nats: NATS, grpc: GRPC }),
    ['peer-lone-warm/grpc', 'One request at a time, after 6 s of warm-up', GRPC],
    ['peer-lone-cold/grpc', 'One request at a time, after 1 s of warm-up', GRPC],
    ['peer-publish/nats', 'Publications to one subscriber', NATS],
    ...against('agent-fan-out', 'Publications to 8 subscribers', { nats: NATS, zeromq: ZEROMQ }),
    ['peer-bulk/zeromq', '64 KiB messages', ZEROMQ],
    ['peer-borrowed/zeromq', '64 KiB messages, with a reused buffer and `borrow`', ZEROMQ],
    ...against('peer-startup-time', 'Time to import and start a node', LIBP2P),
    ...against('peer-startup-memory', 'Memory of a started node', LIBP2P)
  ],
  agents: [
    ['agent-chat/zeromq', 'Requests with 4 KB of chat JSON', ZEROMQ],
    ['agent-embedding/zeromq', 'Requests with 1,536 floats in a `Float32Array`', ZEROMQ],
    ['agent-number-array/zeromq', 'Requests with 1,536 floats in a plain array', ZEROMQ],
    ['agent-tokens/nats', '1,000 concurrent token streams', NATS],
    ['agent-pipeline/zeromq', 'A pipeline of three stages', ZEROMQ],
    ['agent-map-60k/nats-kv', 'A burst of 60,000 keys into a shared map', 'NATS key-value store']
  ],
  replicated: [
    ...against('replicated-jobs', 'Replicated jobs', { ...JETSTREAM, rabbitmq: 'RabbitMQ quorum queue' }),
    ...against('replicated-topics', 'Replicated publications', JETSTREAM),
    ['consensus-etcd/etcd', 'Raft proposals', 'etcd'],
    ['consensus-lone-etcd/etcd', 'One Raft proposal at a time', 'etcd'],
    ['consensus-reads-etcd/etcd', 'Linearizable reads', 'etcd']
  ],
  steps: [
    ...against('replicated-steps', 'Steps of jobs', STEP_PEERS),
    ...against('replicated-steps-lone', 'One step at a time', STEP_PEERS),
    ...against('replicated-job-lone', 'One empty job, from `send()` to its result', STEP_PEERS)
  ],
  streams: [
    ...against('replicated-streams-100-cpu', 'A token of 100 streaming jobs', UNSYNCED),
    ...against('replicated-streams-1k-cpu', 'A token of 1,000 streaming jobs', UNSYNCED)
  ]
}

/** These rows compare Python workers and not the mesh's nodes, so the summary does not count them. */
export const PYTHON: Tables = {
  'python-jobs': [
    ['python-jobs-async/celery', 'Jobs through one worker on the Python package', CELERY],
    ['python-jobs-plain/celery', 'The same with a plain handler, which runs in a thread', CELERY]
  ]
}

const TRANSFERS = {
  '256k': '400 kB at 256 kbit/s',
  '2m': '3 MB at 2 Mbit/s',
  lossy: '3 MB at 2 Mbit/s with 3 % loss',
  '600ms': '16 MB at 20 Mbit/s and 600 ms',
  '1g': '12 × 16 MB at 1 Gbit/s'
}

const transferRows = (figure: 'time' | 'bytes'): TableRow[] =>
  Object.entries(TRANSFERS).flatMap(([link, load]) =>
    ['message', 'reply'].flatMap((form) =>
      against(`link-${link}-${form}-${figure}`, load, { tcp: 'Plain TCP', nats: NATS })
    )
  )

const smallCallRows = (link: string, conditions: string): TableRow[] =>
  Object.entries({ requests: 'Small requests', tokens: 'Tokens' }).flatMap(([calls, measured]) =>
    ['p50', 'p95'].flatMap((percentile) =>
      against(`link-${link}-${calls}-${percentile}`, `${measured} ${conditions}`, {
        tcp: 'Beside plain TCP',
        nats: NATS
      })
    )
  )

/** The CPU time against JetStream is the workload's main figure, and has its own table. */
const streamRows = (size: string, jobs: string): TableRow[] => [
  ...against(`replicated-streams-${size}-cpu`, `A token of ${jobs} streaming jobs`, DIRECT),
  ...against(`replicated-streams-${size}-cores`, `Cores in use with ${jobs} jobs`, { ...DIRECT, ...UNSYNCED }),
  ...['p50', 'p99'].flatMap((percentile) =>
    against(`replicated-streams-${size}-${percentile}`, `Delay of a token with ${jobs} jobs`, {
      ...DIRECT,
      ...UNSYNCED
    })
  )
]

/** The emulated links. The link bounds these rows, so the summary does not count them as comparisons with NATS. */
const LINKS: Tables = {
  'link-time': transferRows('time'),
  'link-bytes': transferRows('bytes'),
  'link-latency': [...smallCallRows('2m', 'without loss'), ...smallCallRows('lossy', 'with 3 % loss')],
  'link-redial': [
    ['link-redial-direct/nats', 'Reachable from the public host', NATS],
    ['link-redial-relay/nats', 'Reachable from behind another router', NATS]
  ]
}

/** Comparisons with a hand-written program or the hardware, which bound what the mesh could reach. */
export const BOUNDS: Tables = {
  overhead: [
    ['peer-acknowledged/tls', 'At-least-once messages', 'A batched loop over TLS'],
    ['durable-lone/fdatasync-1', 'One durable message at a time', 'One `fdatasync`'],
    ['pool-makespan/shared-queue', 'Uneven jobs in a pool', 'One queue in memory'],
    ['long-stream/tcp', 'A reply stream on a long link', 'Plain TCP'],
    ['control-64KiB/idle', 'A control request during bulk traffic', 'An idle link'],
    ['control-borrowed/idle', 'The same, with a reused buffer and `borrow`', 'An idle link'],
    ['http1-requests/bare-http1', 'JSON requests through the HTTP gateway', 'A bare `node:http` server'],
    ['mcp-tool-calls/mcp-sdk', 'Tool calls through the MCP bridge and one hop', "The SDK's own server"]
  ],
  commit: [['replicated-steps-commit/sends', 'One step at a time', 'One replicated `send()`']],
  'stream-details': [...streamRows('100', '100'), ...streamRows('1k', '1,000')],
  waits: [
    [
      'replicated-waits-notify-running/plain-job',
      'From `notify()` to a handler that is still on its worker',
      PLAIN_JOB
    ],
    ['replicated-waits-notify-parked/plain-job', 'From `notify()` to the handler of a parked job', PLAIN_JOB],
    ['replicated-waits-worker-heap/no-jobs', 'Retained heap of the worker with 100,000 parked jobs', NO_JOBS],
    ['replicated-waits-voter-heap/no-jobs', 'Retained heap of a voter with those jobs', NO_JOBS],
    ['replicated-waits-voter-memory/no-jobs', 'Resident memory of a voter with those jobs', NO_JOBS],
    ['replicated-waits-worker-cpu/no-jobs', 'Idle CPU time of the worker with those jobs', NO_JOBS],
    ['replicated-waits-voter-cpu/no-jobs', 'Idle CPU time of a voter with those jobs', NO_JOBS]
  ],
  chat: [
    ['replicated-chat-live-history/turn-10', 'Turn 400 on a live worker, with the whole history', TURN_10],
    ['replicated-chat-live-history-cpu/turn-10', "The worker's CPU time in that interval", TURN_10],
    ['replicated-chat-live-sdk/turn-10', 'The plain SDK with that history, from its call to the model', TURN_10],
    ['replicated-chat-live-window/turn-10', 'Turn 400 on a live worker, with the last 19 messages', TURN_10],
    ['replicated-chat-live-window-cpu/turn-10', "The worker's CPU time in that interval", TURN_10],
    ['replicated-chat-new-worker/turn-10', 'Turn 400 on a new worker, with the whole history', TURN_10],
    ['replicated-chat-new-instructions/turn-10', 'Turn 401 on a new worker with edited instructions', 'Turn 11']
  ],
  limits: [['replicated-limits-tenants/ten', 'Jobs of 100,000 tenants', 'Ten tenants']],
  ...LINKS
}

/** The mesh with an option against the mesh without it. These show only the ratio, so that no rate stands twice. */
export const COSTS: Tables = {
  options: [
    ['exactly-once/durable', "`delivery: 'exactly-once'`, with a commit", 'Durable messages'],
    ['signed/unprotected', '`sign`', 'At-most-once messages'],
    ['authenticated/unprotected', '`authenticate`', 'At-most-once messages'],
    ['encrypted/unprotected', '`encrypt`', 'At-most-once messages'],
    ['private-network-bulk/default', '`privateNetwork`', '64 KiB messages'],
    ['stock-packages-bulk/default', 'The stock Noise and Yamux', '64 KiB messages']
  ]
}

const AGAINST_RELEASE = [
  ...['peer-one-way', 'peer-acknowledged', 'peer-durable', 'peer-requests', 'peer-lone-warm', 'peer-publish'],
  ...['peer-bulk', 'agent-fan-out', 'agent-tokens', 'agent-map-60k', 'replicated-jobs', 'replicated-topics'],
  ...['consensus-etcd', 'consensus-lone-etcd', 'consensus-reads-etcd'],
  ...['replicated-steps', 'replicated-steps-lone', 'replicated-job-lone']
]

/** The working tree against the latest release, in the same run. */
export const RELEASE: Tables = {
  release: AGAINST_RELEASE.map((name) => {
    const [, measured] = Object.values({ ...SIDE_BY_SIDE, ...BOUNDS })
      .flat()
      .find(([id]) => id.startsWith(`${name}/`))!
    return [`${name}/release`, measured, '']
  })
}

/** Figures that are shown without a baseline. */
export const FIGURES: Tables = {
  workers: [['http-workers-plain/release', 'Jobs through a plain HTTP worker', '']],
  'python-load': [
    ['python-streams-100/250-ms', 'Delay of a token, with 100 streaming jobs', ''],
    ['python-streams-500/250-ms', 'Delay of a token, with 500 streaming jobs', ''],
    ['python-waiting-asyncio/one-connection', '10,000 waiting jobs under asyncio', ''],
    ['python-waiting-uvloop/one-connection', '10,000 waiting jobs under uvloop', '']
  ],
  recovery: [
    ['consensus-failover/1500-ms', 'From killing a Raft leader to the next write', ''],
    ['recovery-100000/limit', 'Start of a node with 100,000 undelivered durable messages', ''],
    ['replicated-backlog-1m-memory/600-MB', 'Peak memory of a voter with a million waiting jobs', ''],
    ['replicated-backlog-1m-failover/3-s', 'From killing their leader to the next job', ''],
    ['replicated-backlog-1m-search/1-s', 'Finding one of them by id prefix', ''],
    ['replicated-backlog-1m-replace/alone', 'Replacing one of their voters by an empty node', '']
  ]
}

export const ALL_ROWS: readonly TableRow[] = Object.values({
  ...SIDE_BY_SIDE,
  ...PYTHON,
  ...BOUNDS,
  ...COSTS,
  ...RELEASE,
  ...FIGURES
}).flat()

/** The README's cases: first those of messaging, then those of jobs. Each group includes one where the mesh is behind. */
export const HEADLINES: readonly string[] = [
  ...['peer-requests', 'agent-tokens', 'agent-fan-out', 'agent-chat'],
  ...['replicated-jobs', 'replicated-steps', 'replicated-job-lone', 'python-jobs-async']
]

/** A run ends with these tables, so one that `--minutes` cuts short still has the README's rows. */
export const MEASURED_LAST: readonly (readonly TableRow[])[] = [
  BOUNDS['overhead']!,
  COSTS['options']!,
  BOUNDS['limits']!,
  BOUNDS['waits']!,
  BOUNDS['chat']!,
  Object.values(LINKS).flat()
]

/** The documented run divides the operations of these long cases. */
export const DIVISORS: Readonly<Record<string, number>> = {
  'exactly-once': 2,
  'consensus-etcd': 2,
  'consensus-reads-etcd': 2,
  'consensus-failover': 10
}
