/** Measures a job between hosts in network namespaces. Each measurement has a new network and new processes. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { type HostPlace, NatNetwork } from '../../../test/kit/nat-network.ts'
import { median } from '../harness/compare.ts'
import { cpuSecondsOf, peakMiBOf } from '../harness/other-process.ts'
import { Forked } from '../harness/process.ts'
import type { Job, Measurement } from '../harness/types.ts'
import type { HostCalls } from './host.ts'
import { type HostName, machineTime } from './types.ts'

const HOST = 'scripts/bench/links/host'
const PLACES: Record<HostName, HostPlace> = { cloud: 'public-0', home: 'home-0', office: 'home-1' }
/** Time for the traffic of joining to end, in ms. */
const SETTLE_MS = 1_000
const SMALL_BYTES = 128

interface Hosts {
  network: NatNetwork
  cloud: HostCalls
  home: HostCalls
  /** The host that calls `home`: `office` if the job has three hosts, and otherwise `cloud`. */
  caller: HostCalls
  pids: number[]
}

/** Settles when all hosts of the concurrent measurements have started. Starting takes the cores that the links need. */
let allStarted: Promise<unknown> = Promise.resolve()
/** A run starts about a hundred nodes, and a bundle loads three times faster than the source. */
let bundles: Promise<string> | undefined

const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0)
const p95 = (values: readonly number[]): number => values.toSorted((a, b) => a - b)[Math.floor(values.length * 0.95)]!

/** Times large messages from `home`, or large replies to it, and counts the bytes that both hosts send. */
export async function measureTransfer(job: Job): Promise<Measurement> {
  await using stack = new AsyncDisposableStack()
  const { network, cloud, home, pids } = await startTogether(stack, job)
  // A single message is measured on a connection whose windows have not grown yet.
  await home.transfer({ ...job, messages: job.warmUp, bytes: job.messages === 1 ? SMALL_BYTES : job.bytes })
  const wireBytes = async () => sum(await Promise.all([PLACES.cloud, PLACES.home].map((it) => network.sentBytes(it))))
  const [wireBefore, uploadedBefore] = await Promise.all([wireBytes(), cloud.uploadedBytes()])
  const usage = usageFromNow(pids)
  const seconds = await home.transfer(job)
  const extra = { 'wire MB': ((await wireBytes()) - wireBefore) / 1e6 }
  if (job.pattern === 'acknowledged') {
    assert.equal(
      ((await cloud.uploadedBytes()) - uploadedBefore) / job.bytes,
      job.messages,
      'The handler must run once for each message.'
    )
  }
  return { messages: job.messages, seconds, extra, ...usage() }
}

export async function measureSmallCalls(job: Job): Promise<Measurement> {
  await using stack = new AsyncDisposableStack()
  const { home, pids } = await startTogether(stack, job)
  const usage = usageFromNow(pids)
  const { seconds, requests, tokens } = await home.smallCalls(job)
  const extra = {
    'requests ms p50': median(requests),
    'requests ms p95': p95(requests),
    'tokens ms p50': median(tokens),
    'tokens ms p95': p95(tokens),
    'download s': seconds
  }
  return { messages: requests.length + tokens.length, seconds, extra, ...usage() }
}

/** Restarts the router of `home`, and measures from the host's next dial until the caller has an answer from it. */
export async function measureRedial(job: Job): Promise<Measurement> {
  await using stack = new AsyncDisposableStack()
  const { network, home, caller, pids } = await startTogether(stack, job)
  await home.watchDials(network.publicAddress(0))
  const usage = usageFromNow(pids)
  const restartedAt = machineTime()
  await network.restartRouter(0)
  const [dialledAt, answeredAt] = await Promise.all([home.redial(job.contender), caller.reach(job.contender, 'home')])
  assert(answeredAt > dialledAt, 'The old connection outlived the restart.')
  const extra = { 's since the restart': (answeredAt - restartedAt) / 1_000 }
  return { messages: 1, seconds: (answeredAt - dialledAt) / 1_000, extra, ...usage() }
}

function usageFromNow(pids: readonly number[]): () => Pick<Measurement, 'cpuSeconds' | 'peakMiB'> {
  const before = sum(pids.map(cpuSecondsOf))
  return () => ({ cpuSeconds: sum(pids.map(cpuSecondsOf)) - before, peakMiB: sum(pids.map(peakMiBOf)) })
}

async function startTogether(stack: AsyncDisposableStack, job: Job): Promise<Hosts> {
  const starting = start(stack, job)
  allStarted = Promise.allSettled([allStarted, starting])
  const hosts = await starting
  await allStarted
  await sleep(SETTLE_MS)
  return hosts
}

async function start(stack: AsyncDisposableStack, job: Job): Promise<Hosts> {
  bundles ??= import('../../test/bundles.ts').then(({ bundle }) => bundle([`${HOST}.ts`]))
  const entry = pathToFileURL(join(await bundles, `${HOST}.js`))
  const clients: HostName[] = job.size === 3 ? ['home', 'office'] : ['home']
  const network = stack.use(
    await NatNetwork.create(
      1,
      clients.map(() => 'symmetric')
    )
  )
  for (const i of clients.keys()) await network.shape(i, job.link!)
  const pids: number[] = []
  const fork = (name: HostName): HostCalls => {
    const execArgv = ['netns', 'exec', network.namespace(PLACES[name]), process.execPath]
    const child = new Forked<HostCalls>(entry, undefined, { execPath: 'ip', execArgv })
    stack.defer(() => child.end())
    pids.push(child.pid)
    return child.calls
  }
  const cloud = fork('cloud')
  const others = clients.map(fork)
  for (const contender of new Set([job.contender, job.beside ?? job.contender])) {
    const { address, broker } = await cloud.listen(contender, network.publicAddress(0), job.bytes)
    if (broker !== undefined) pids.push(broker)
    await Promise.all(others.map((host, i) => host.connect(contender, clients[i]!, address)))
    await others[0]!.reach(contender, 'cloud')
  }
  const caller = others[1] ?? cloud
  if (job.pattern === 'redial') await caller.reach(job.contender, 'home')
  return { network, cloud, home: others[0]!, caller, pids }
}
