/** Takes a mesh of real nodes through joining, traffic, idling and a crash, and measures each phase. */
import { setTimeout as delay } from 'node:timers/promises'
import { poll } from '../../harness/poll.ts'
import { Forked } from '../../harness/process.ts'
import { acquireProcess } from '../../harness/process-pool.ts'
import { figure } from '../../harness/table.ts'
import type { Job, Measurement } from '../../harness/types.ts'
import { type DepartureReport, describeDepartures } from './departures.ts'
import { FIGURES } from './figures.ts'
import type { HostCalls } from './host.ts'

const HOST = new URL('./host.ts', import.meta.url)
const NODES_PER_PROCESS = 25
/** Each process compiles the code again and takes over 200 MiB before its first node, so the largest meshes have more nodes in each. */
const MAX_PROCESSES = 10
/**
 * With more than `NODES_PER_PROCESS`, a full collection of a process's heap takes seconds of CPU time. That would stop a
 * tenth of the mesh for longer than the failure timeout, so such processes start with room for their garbage.
 */
const LARGE_HEAP = [
  '--initial-old-space-size=1600',
  '--min-semi-space-size=64',
  '--external-memory-accounted-in-global-limit',
  '--no-memory-reducer'
]
const TIMEOUT_MS = 600_000
const POLL_INTERVAL_MS = 250
/** The processes that make their calls or collect their garbage at the same time. */
const BUSY_PROCESSES = 4
/** No node joins or registers while a process takes longer than this to answer. */
const CALM_MS = 1_000
/** How long a process gets to report its state after a phase has failed. */
const STATUS_TIMEOUT_MS = 60_000

/** The nodes that crash: a tenth of the mesh, and at least those of one process. */
export function killedOf(size: number): number {
  return Math.min(size >> 1, Math.max(NODES_PER_PROCESS, Math.ceil(size / 10)))
}

export interface MeshRules {
  /** False departures are counted and do not fail the run. */
  allowsDepartures?: boolean
  /** The longest that a phase may take, in ms. */
  timeout?: number
}

class Mesh {
  readonly #hosts: Forked<HostCalls>[]
  /** The node names of each process. */
  readonly #names: string[][]
  readonly #timeout: number
  readonly #startedAt = Date.now()
  /** The latest state of each process, including those that have ended. */
  readonly #statuses: Awaited<ReturnType<HostCalls['status']>>[] = []
  /** When each killed node was killed, in wall-clock ms. */
  readonly #killedAt = new Map<string, number>()

  constructor(job: Job, timeout: number) {
    const { size } = job
    this.#timeout = timeout
    const processes = Math.max(2, Math.min(MAX_PROCESSES, Math.ceil(size / NODES_PER_PROCESS)))
    const names = Array.from({ length: size }, (_, i) => nameOf(i))
    this.#names = Array.from({ length: processes }, (_, host) => names.filter((_, i) => i % processes === host))
    const isLarge = size > processes * NODES_PER_PROCESS
    this.#hosts = this.#names.map(() =>
      isLarge ? new Forked<HostCalls>(HOST, timeout, { execArgv: LARGE_HEAP }) : acquireProcess(HOST, job, timeout)
    )
  }

  get processes(): number {
    return this.#hosts.length
  }

  get size(): number {
    return this.#names.flat().length
  }

  get falseDepartures(): DepartureReport[] {
    return this.#departures.filter(({ subject, at }) => at < (this.#killedAt.get(subject) ?? Infinity))
  }

  /** The seconds until each survivor reported each killed node, in ascending order. */
  get detections(): number[] {
    const delays = this.#departures.map(({ subject, at }) => (at - (this.#killedAt.get(subject) ?? Infinity)) / 1e3)
    return delays.filter((seconds) => seconds >= 0).sort((a, b) => a - b)
  }

  get #departures(): DepartureReport[] {
    return this.#statuses.flatMap(({ departures }) => departures)
  }

  each<T>(call: (host: HostCalls, index: number) => Promise<T>): Promise<T[]> {
    return Promise.all(this.#hosts.map((host, index) => call(host.calls, index)))
  }

  /** Like `each`, but in a few processes at a time, because all nodes share the cores of one machine. */
  async inTurn<T>(call: (host: HostCalls, index: number) => Promise<T>): Promise<T[]> {
    const results: T[] = []
    await forEachLimited(this.#hosts.entries(), BUSY_PROCESSES, async ([index, host]) => {
      results[index] = await call(host.calls, index)
    })
    return results
  }

  /** The MiB that all processes hold after a full collection. */
  async heapMiB(): Promise<number> {
    return (await this.inTurn((host) => host.heap())).reduce((sum, bytes) => sum + bytes, 0) / 2 ** 20
  }

  async usage(): ReturnType<HostCalls['usage']> {
    const all = await this.each((host) => host.usage())
    const sum = (key: keyof (typeof all)[number]): number => all.reduce((total, usage) => total + usage[key], 0)
    return {
      cpuSeconds: sum('cpuSeconds'),
      peakMiB: sum('peakMiB'),
      connections: sum('connections'),
      dials: sum('dials')
    }
  }

  /** Returns the wall-clock and CPU seconds of `run`. Prints the state of the mesh, even if `run` fails. */
  async phase(name: string, run: () => Promise<unknown>): Promise<{ seconds: number; cpuSeconds: number }> {
    await this.each((host) => host.profile(name))
    const before = await this.usage()
    const seconds = await this.#timed(name, run)
    const after = await this.usage()
    await this.each((host) => host.profile())
    const cpuSeconds = after.cpuSeconds - before.cpuSeconds
    const connections = `${figure(after.connections / this.size)} connections/node, ${after.dials} dials so far`
    console.error(`    ${figure(cpuSeconds)} CPU s, ${figure(after.peakMiB)} peak MiB, ${connections}`)
    return { seconds, cpuSeconds }
  }

  async #timed(name: string, run: () => Promise<unknown>): Promise<number> {
    const from = performance.now()
    const [result] = await Promise.allSettled([within(this.#timeout, `The ${name} phase`, run())])
    const seconds = (performance.now() - from) / 1e3
    const hasFailed = result.status === 'rejected'
    const silent = await this.#collect(hasFailed ? STATUS_TIMEOUT_MS : this.#timeout)
    console.error(`  ${name} ${hasFailed ? 'FAILED after' : 'took'} ${figure(seconds)} s: ${this.#summary()}`)
    if (silent > 0) console.error(`    These counts are incomplete, because ${silent} processes did not answer.`)
    if (hasFailed) throw result.reason
    if (silent > 0) throw new Error(`${silent} processes did not report their departures after the ${name} phase.`)
    return seconds
  }

  /** Returns the number of processes that did not answer. */
  async #collect(timeout: number): Promise<number> {
    const results = await Promise.allSettled(
      this.#hosts.map(async ({ calls }, i) => {
        this.#statuses[i] = await within(timeout, 'The status call', calls.status())
      })
    )
    return results.filter(({ status }) => status === 'rejected').length
  }

  #summary(): string {
    const views = this.#statuses.slice(0, this.processes).flatMap(({ views }) => views)
    const suspicions = this.#statuses.reduce((sum, status) => sum + status.suspicions, 0)
    const known = views.length > 0 ? ` and know ${Math.min(...views)} to ${Math.max(...views)} others` : ''
    return `${views.length} nodes run${known}; ${suspicions} suspicions and ${this.falseDepartures.length} false departures so far`
  }

  /** All nodes join through one bootstrap node, `inFlight` at a time. */
  async join(inFlight: number): Promise<void> {
    const seed = await this.#hosts[0]!.calls.seed(nameOf(0))
    await this.#paced(1, inFlight, (host, name) => host.join(name, seed))
    await this.#converge()
  }

  /** Gives each node an agent and a subscription. */
  async register(inFlight: number): Promise<void> {
    await this.#paced(0, inFlight, (host, name) => host.register(name))
    await this.#until('every node to know every agent', (host) => host.knowsAgents(this.size - 1))
  }

  /** Each node sends a request to the next process, and receives a publication of `round`. */
  async exchange(round: number): Promise<void> {
    await this.inTurn((host, i) => {
      const next = this.#names[(i + 1) % this.processes]!
      return host.ask(this.#names[i]!.map((_, at) => next[at % next.length]!))
    })
    await this.#hosts[0]!.calls.publish(round)
    await this.#until('the publication to reach every node', (host) => host.hasPublication(round))
  }

  async verify(): Promise<void> {
    await this.inTurn((host) => host.verify(this.#names.flat()))
  }

  /** Kills the processes of at least `nodes` nodes at once, and waits until every survivor has reported them. */
  async crash(nodes: number): Promise<{ seconds: number; cpuSeconds: number }> {
    const victims: [Forked<HostCalls>, string[]][] = []
    for (const survivors = this.size - nodes; this.size > survivors; ) {
      victims.push([this.#hosts.pop()!, this.#names.pop()!])
    }
    const kill = ([host, names]: (typeof victims)[number]): Promise<void> => {
      for (const name of names) this.#killedAt.set(name, Date.now())
      return host.kill()
    }
    return this.phase('crash', async () => {
      await Promise.all(victims.map(kill))
      await this.#converge()
    })
  }

  /** Reports of killed nodes beyond one per survivor. Each means that a dead node had returned to a view. */
  get repeatedDepartures(): number {
    return Math.max(0, this.detections.length - this.#killedAt.size * this.size)
  }

  end(): void {
    for (const line of describeDepartures(this.falseDepartures, this.#startedAt)) console.error(`  ${line}`)
    for (const host of this.#hosts) host.end()
  }

  /**
   * A change costs CPU time on every node, long after its own node has finished. All nodes share a few cores, so the
   * next change waits until every process answers promptly.
   */
  #paced(first: number, inFlight: number, change: (host: HostCalls, name: string) => Promise<void>): Promise<void> {
    return forEachLimited(Array(this.size).keys().drop(first), inFlight, async (i) => {
      await change(this.#hosts[i % this.processes]!.calls, nameOf(i))
      for (let took = Infinity; took > CALM_MS; ) {
        const from = performance.now()
        await this.each((host) => host.ping())
        took = performance.now() - from
      }
    })
  }

  #converge(): Promise<unknown> {
    return this.#until('every view to hold exactly the running nodes', (host) => host.hasConverged(this.size - 1))
  }

  #until(what: string, holds: (host: HostCalls) => Promise<boolean>): Promise<unknown> {
    // Stopping at the first process that is not done keeps the cost of polling independent of the mesh's size.
    const holdsEverywhere = async (): Promise<boolean> => {
      for (const { calls } of this.#hosts) if (!(await holds(calls))) return false
      return true
    }
    return poll(what, holdsEverywhere, { interval: POLL_INTERVAL_MS, timeout: this.#timeout })
  }
}

function nameOf(index: number): string {
  return `node-${index}`
}

async function forEachLimited<T>(
  items: IteratorObject<T>,
  limit: number,
  run: (item: T) => Promise<void>
): Promise<void> {
  const runRest = async (): Promise<void> => {
    for (const item of items) await run(item)
  }
  await Promise.all(Array.from({ length: limit }, runRest))
}

function within<T>(ms: number, what: string, work: Promise<T>): Promise<T> {
  const late = Promise.withResolvers<never>()
  const timer = setTimeout(() => late.reject(new Error(`${what} timed out after ${ms} ms.`)), ms)
  return Promise.race([work, late.promise]).finally(() => clearTimeout(timer))
}

/**
 * `cpuSeconds` covers starting the nodes and joining, until every view is complete. It excludes loading the modules.
 * The idle phase lasts `seconds.measured`, after `seconds.warmUp` in which unused connections close. Each phase
 * prints its figures to standard error, so that a later failure does not lose them.
 */
export async function measureLargeMesh(
  job: Job,
  { allowsDepartures = false, timeout = TIMEOUT_MS }: MeshRules
): Promise<Measurement> {
  const { size, inFlight, seconds } = job
  const mesh = new Mesh(job, timeout)
  console.error(
    `\n${size} nodes${job.released ? ' of the release' : ''} in ${mesh.processes} processes; node-N runs in process N mod ${mesh.processes}`
  )
  try {
    const loading = (await mesh.usage()).cpuSeconds / mesh.processes
    const emptyMiB = (await mesh.heapMiB()) / mesh.processes
    const join = await mesh.phase('join', () => mesh.join(inFlight))
    const { dials } = await mesh.usage()
    const traffic = await mesh.phase('traffic', async () => {
      await mesh.register(inFlight)
      await mesh.exchange(1)
    })
    const settling = await mesh.phase('settling', () => delay(seconds!.warmUp * 1e3))
    const idle = await mesh.phase('idle', () => delay(seconds!.measured * 1e3))
    const { peakMiB, connections } = await mesh.usage()
    await mesh.verify()
    const crash = await mesh.crash(killedOf(size))
    await mesh.phase('recovery', () => mesh.exchange(2))
    await mesh.verify()
    const { detections, falseDepartures, repeatedDepartures } = mesh
    // A full collection stalls the nodes, so it comes last.
    const heapMiB = (await mesh.heapMiB()) - emptyMiB * mesh.processes
    const extra = {
      [FIGURES.idleCpu]: (100 * idle.cpuSeconds) / idle.seconds / size,
      'connections/join': dials / size,
      'false departures': falseDepartures.length,
      'repeated departures': repeatedDepartures,
      's to converge': join.seconds,
      'CPU s to load a process': loading,
      'traffic CPU s/node': traffic.cpuSeconds / size,
      'settling CPU s/node': settling.cpuSeconds / size,
      'idle connections/node': connections / size,
      'heap MiB/node': heapMiB / mesh.size,
      'peak MiB/node': peakMiB / size,
      'crash CPU s/survivor': crash.cpuSeconds / mesh.size,
      [FIGURES.detection]: detections[detections.length >> 1]!,
      'longest s to detect a crash': detections.at(-1)!
    }
    const figures = Object.entries({ 'CPU s/join': join.cpuSeconds / size, ...extra })
    console.error(`  ${figures.map(([name, value]) => `${name} ${figure(value)}`).join(', ')}`)
    if (falseDepartures.length + repeatedDepartures > 0 && !allowsDepartures)
      throw new Error(
        `The nodes reported ${falseDepartures.length} false and ${repeatedDepartures} repeated departures.`
      )
    return { messages: size, ...join, peakMiB, extra }
  } finally {
    mesh.end()
  }
}
