import { loadPeer, loadSoloPeer, PEERS } from './harness/peer-clients.ts'
import type { Contender, Solo } from './harness/types.ts'

/** The implementations under test. Each is loaded by name, only in the process that runs it. */
const PAIRS: Record<string, () => Promise<Contender>> = {
  ...Object.fromEntries(PEERS.map((name) => [name, () => loadPeer(name)])),
  application: async () => (await import('./ours/application.ts')).application,
  jobs: async () => (await import('./ours/jobs/throughput.ts')).throughput,
  'http-worker': async () => (await import('./ours/http-workers/gateway.ts')).plainWorker,
  tenants: async () => (await import('./ours/jobs/tenants.ts')).tenants,
  topics: async () => (await import('./ours/replicated-topics.ts')).topics,
  plain: async () => (await import('./baselines/libp2p-loops.ts')).plain,
  batched: async () => (await import('./baselines/libp2p-loops.ts')).batched,
  'quic-batched': async () => (await import('./baselines/quic-loops.ts')).batched,
  'quic-packaged': async () => (await import('./baselines/quic-loops.ts')).packaged,
  tls: async () => (await import('./baselines/tls-loop.ts')).tls,
  'stream-per-request': async () => (await import('./baselines/stream-per-request.ts')).streamPerRequest,
  mqtt: async () => (await import('./baselines/mqtt.ts')).mqtt,
  causal: async () => (await import('./ours/turns.ts')).causal,
  unordered: async () => (await import('./ours/turns.ts')).unordered,
  http1: async () => (await import('./http2/http1.ts')).oursByHttp1,
  'bare-http1': async () => (await import('./http2/http1.ts')).bareHttp1,
  http2: async () => (await import('./http2/ours.ts')).oursByHttp2,
  'bare-http2': async () => (await import('./http2/bare.ts')).bareHttp2,
  mcp: async () => (await import('./mcp/ours.ts')).bridge,
  'mcp-sdk': async () => (await import('./mcp/sdk.ts')).sdk,
  flushed: async () => (await import('./ours/pair.ts')).flushed,
  quic: async () => (await import('./ours/pair.ts')).overQuic,
  distant: async () => (await import('./ours/distant.ts')).distant,
  'long-tcp': async () => (await import('./baselines/long-tcp.ts')).longTcp,
  'private-network': async () => (await import('./ours/pair.ts')).privateNetwork,
  'stock-packages': async () => (await import('./ours/pair.ts')).stock,
  choosing: async () => (await import('./ours/pair.ts')).choosing,
  datagram: async () => (await import('./ours/pair.ts')).datagram,
  flooded: async () => (await import('./ours/flooded.ts')).flooded,
  observed: async () => (await import('./ours/observed.ts')).observed,
  'observed-before': async () => (await import('./ours/observed.ts')).observedBefore,
  unobserved: async () => (await import('./ours/observed.ts')).unobserved,
  signed: async () => (await import('./ours/pair.ts')).ours,
  authenticated: async () => (await import('./ours/pair.ts')).ours,
  encrypted: async () => (await import('./ours/pair.ts')).ours,
  ours: async () => (await import('./ours/pair.ts')).ours
}

const SOLOS: Record<string, () => Promise<Solo>> = {
  gossipsub: async () => (await import('./baselines/gossipsub.ts')).gossipsub,
  'fdatasync-by-three': async () => (await import('./baselines/fdatasync.ts')).byThree,
  'erlang-nodes': async () => (await import('./baselines/erlang.ts')).erlangNodes,
  'to-erlang': async () => (await import('./ours/erlang.ts')).toErlang,
  etcd: async () => (await import('./baselines/etcd.ts')).etcd,
  fdatasync: async () => (await import('./baselines/fdatasync.ts')).plainFile,
  jetstream: async () => (await import('./baselines/jetstream.ts')).jetstream,
  structuredClone: async () => (await import('./baselines/clone.ts')).clone,
  'shared-queue': async () => (await import('./baselines/shared-queue.ts')).sharedQueue,
  contract: async () => (await import('./ours/contracts.ts')).validatedRequests,
  validator: async () => (await import('./ours/contracts.ts')).validatedRequests,
  jobs: async () => (await import('./ours/jobs/backlog.ts')).backlog,
  waiters: async () => (await import('./ours/jobs/waiters.ts')).waiters,
  steps: async () => (await import('./ours/jobs/steps.ts')).steps,
  sends: async () => (await import('./ours/jobs/steps.ts')).sends,
  'plain-job': async () => (await import('./ours/jobs/notify.ts')).plainJob,
  'notify-running': async () => (await import('./ours/jobs/notify.ts')).notifyRunning,
  'notify-parked': async () => (await import('./ours/jobs/notify.ts')).notifyParked,
  'parked-jobs': async () => (await import('./ours/jobs/parked.ts')).parkedJobs,
  'live-chat': async () => (await import('./ours/jobs/chat.ts')).liveChat,
  'replayed-chat': async () => (await import('./ours/jobs/chat.ts')).replayedChat,
  'streaming-jobs': async () => (await import('./ours/jobs/streams.ts')).streamingJobs,
  'direct-streams': async () => (await import('./ours/jobs/streams.ts')).directStreams,
  'python-async': async () => (await import('./ours/python/jobs.ts')).asyncJobs,
  'python-plain': async () => (await import('./ours/python/jobs.ts')).plainJobs,
  'python-streams': async () => (await import('./ours/python/streams.ts')).streams,
  'python-asyncio': async () => (await import('./ours/python/waiting.ts')).underAsyncio,
  'python-uvloop': async () => (await import('./ours/python/waiting.ts')).underUvloop,
  celery: async () => (await import('./baselines/celery.ts')).celery,
  'nats-tokens': () => loadSoloPeer('nats-tokens'),
  dbos: () => loadSoloPeer('dbos'),
  restate: () => loadSoloPeer('restate'),
  'kit-traffic': async () => (await import('./ours/large-mesh/kit-traffic.ts')).kitTraffic,
  'many-members': async () => (await import('./ours/large-mesh/many-members.ts')).manyMembers,
  plumtree: async () => (await import('./ours/publish.ts')).publish,
  ours: async () => (await import('./ours/solo.ts')).ours
}

function named<T>(table: Record<string, () => Promise<T>>, name: string): Promise<T> {
  const load = table[name]
  if (load === undefined) throw new Error(`unknown contender ${name}`)
  return load()
}

export const contender = (name: string): Promise<Contender> => named(PAIRS, name)
export const solo = (name: string): Promise<Solo> => named(SOLOS, name)
