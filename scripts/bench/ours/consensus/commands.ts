/** Write and read workloads for a client outside the consensus group. */
import { setTimeout as delay } from 'node:timers/promises'
import type { KeyValueGroup } from '../../../../src/index.ts'
import { Latency } from '../../harness/latency.ts'
import { isProfiling, profileName } from '../../harness/profile.ts'
import { Stopwatch } from '../../harness/stopwatch.ts'
import type { Job, Measurement, Schedule, Solo } from '../../harness/types.ts'
import { payloads } from '../../payload.ts'
import { repeat } from '../../workloads/load.ts'
import { ConcurrencyLimit } from '../concurrency-limit.ts'
import { Cluster } from './cluster.ts'

/** Number of keys written round-robin. */
const KEYS = 1_024
/** Timeout in ms. Only the failover benchmark loses a leader. */
const WAIT = { timeout: 60_000 }

export const keyOf = (number: number): string => `key-${number % KEYS}`

/** Writes to groups round-robin and tracks the expected final values. */
export class Writing {
  readonly #groups: readonly KeyValueGroup[]
  readonly #payload: () => Uint8Array
  /** The last write for each group and key. */
  readonly #last = new Map<string, { index: number; data: Uint8Array }>()
  #number = 0

  constructor(groups: readonly KeyValueGroup[], bytes: number) {
    this.#groups = groups
    this.#payload = payloads(bytes)
  }

  async run(messages: number, inFlight: number, latency: (us: number) => void): Promise<void> {
    const gate = new ConcurrencyLimit(inFlight)
    for (let i = 0; i < messages; i++) {
      const at = performance.now()
      gate.pass(this.one(), () => latency((performance.now() - at) * 1_000))
      if (gate.full) await gate.room()
    }
    await gate.empty()
  }

  async one(): Promise<void> {
    const number = this.#number++
    const at = number % this.#groups.length
    const key = keyOf(number)
    const data = this.#payload()
    const { index } = await this.#groups[at]!.propose(key, data, WAIT)
    const name = `${at} ${key}`
    const known = this.#last.get(name)
    if (known === undefined || known.index < index) this.#last.set(name, { index, data })
    else if (known.index === index) throw new Error(`two writes have the index ${index}`)
  }

  /** Reads back and verifies every key. */
  async check(): Promise<void> {
    const written = [...this.#last]
    await repeat(written.length, 256, async () => {
      const [name, { data }] = written.pop()!
      const [at, key] = name.split(' ') as [string, string]
      const found = await this.#groups[Number(at)]!.read(key, WAIT)
      if (!(found instanceof Uint8Array) || Buffer.compare(found, data) !== 0) throw new Error(`${name} was lost`)
    })
  }
}

/** Times proposals until they are committed, applied and answered. */
export const writes: Solo = async (job, schedule) => {
  const cluster = await Cluster.start(job)
  const writing = new Writing(cluster.groups, job.bytes)
  await writing.run(job.warmUp, job.inFlight, () => {})
  const measured = await timed(cluster, job, schedule, (count, latency) => writing.run(count, job.inFlight, latency))
  await writing.check()
  await cluster.stop()
  return measured
}

/** Linearizable reads by a non-member client. */
export const reads: Solo = async (job, schedule) => {
  const cluster = await Cluster.start(job)
  await new Writing(cluster.groups, job.bytes).run(KEYS, 256, () => {})
  await read(cluster.groups[0]!, job.warmUp, job, () => {})
  const measured = await timed(cluster, job, schedule, (count, latency) =>
    read(cluster.groups[0]!, count, job, latency)
  )
  await cluster.stop()
  return measured
}

async function read(
  group: KeyValueGroup,
  count: number,
  { inFlight, bytes }: Job,
  latency: (us: number) => void
): Promise<void> {
  const gate = new ConcurrencyLimit(inFlight)
  for (let i = 0; i < count; i++) {
    const at = performance.now()
    gate.pass(group.read(keyOf(i), WAIT), (value) => {
      latency((performance.now() - at) * 1_000)
      checkRead(value, bytes)
    })
    if (gate.full) await gate.room()
  }
  await gate.empty()
}

/** Reads from a learner's local replica. */
export const eventualReads: Solo = async (job, schedule) => {
  const cluster = await Cluster.start(job, true)
  const group = cluster.groups[0]!
  await new Writing(cluster.groups, job.bytes).run(KEYS, 256, () => {})
  while ((await group.read(keyOf(KEYS - 1), { consistency: 'eventual' })) === undefined) await delay(1)
  const run = async (count: number): Promise<void> => {
    const gate = new ConcurrencyLimit(job.inFlight)
    for (let i = 0; i < count; i++) {
      gate.pass(group.read(keyOf(i), { consistency: 'eventual' }), (value) => checkRead(value, job.bytes))
      if (gate.full) await gate.room()
    }
    await gate.empty()
  }
  await run(job.warmUp)
  const measured = await timed(cluster, job, schedule, run)
  await cluster.stop()
  return measured
}

function checkRead(value: unknown, bytes: number): void {
  if (!(value instanceof Uint8Array) || value.length !== bytes) throw new Error(`${value} was read`)
}

async function timed(
  cluster: Cluster,
  job: Job,
  schedule: Schedule,
  run: (messages: number, latency: (us: number) => void) => Promise<void>
): Promise<Measurement> {
  if (isProfiling()) await cluster.startProfiles(profileName(job))
  const total = await schedule(async (share) => {
    const messages = Math.ceil(job.messages * share)
    const latency = new Latency()
    const watch = new Stopwatch(cluster.pids)
    await run(messages, latency.record)
    return { messages, seconds: watch.seconds, cpuSeconds: watch.cpuSeconds, ...latency.percentiles() }
  })
  await cluster.saveProfiles()
  return { ...total, peakMiB: cluster.peakMiB }
}
