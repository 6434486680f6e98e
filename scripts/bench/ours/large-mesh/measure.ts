/** Takes a mesh of real nodes through joining, traffic, idling and a crash, and measures each phase. */
import { setTimeout as delay } from 'node:timers/promises'
import { poll } from '../../harness/poll.ts'
import { Forked } from '../../harness/process.ts'
import { figure } from '../../harness/table.ts'
import type { Job, Measurement } from '../../harness/types.ts'
import { type DepartureReport, describeDepartures } from './departures.ts'
import type { HostCalls } from './host.ts'

const HOST = new URL('./host.ts', import.meta.url)
const NODES_PER_PROCESS = 25
const TIMEOUT_MS = 600_000
const POLL_INTERVAL_MS = 250
/** How long a process gets to report its state after a phase has failed. */
const STATUS_TIMEOUT_MS = 60_000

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

  constructor(size: number, timeout: number) {
    this.#timeout = timeout
    const processes = Math.max(2, Math.ceil(size / NODES_PER_PROCESS))
    const names = Array.from({ length: size }, (_, i) => `node-${i}`)
    this.#names = Array.from({ length: processes }, (_, host) => names.filter((_, i) => i % processes === host))
    this.#hosts = this.#names.map(() => new Forked<HostCalls>(HOST, timeout))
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
    console.error(`    ${figure(cpuSeconds)} CPU s, ${figure(after.peakMiB)} peak MiB, ${after.dials} dials so far`)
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

  /** All nodes join through one bootstrap node. Each process starts `inFlight` at a time. */
  async join(inFlight: number): Promise<void> {
    const seed = await this.#hosts[0]!.calls.seed(this.#names[0]![0]!)
    await this.each((host, i) => host.join(this.#names[i]!.slice(i === 0 ? 1 : 0), seed, inFlight))
    await this.#converge()
  }

  /** Each node answers a request from another process, and receives a publication. */
  async exchange(): Promise<void> {
    await this.each((host) => host.register())
    await this.#until('every node to know every agent', (host) => host.knowsAgents(this.size))
    await this.each((host, i) => {
      const next = this.#names[(i + 1) % this.processes]!
      return host.ask(this.#names[i]!.map((_, at) => next[at % next.length]!))
    })
    await this.#hosts[0]!.calls.publish()
    await this.#until('the publication to reach every node', (host) => host.hasPublication())
  }

  /** Kills a process, and waits until every survivor has reported its nodes. */
  async crash(): Promise<void> {
    for (const name of this.#names.pop()!) this.#killedAt.set(name, Date.now())
    await this.#hosts.pop()!.kill()
    await this.#timed('crash', () => this.#converge())
  }

  /** Reports of killed nodes beyond one per survivor. Each means that a dead node had returned to a view. */
  get repeatedDepartures(): number {
    return Math.max(0, this.detections.length - this.#killedAt.size * this.size)
  }

  end(): void {
    for (const line of describeDepartures(this.falseDepartures, this.#startedAt)) console.error(`  ${line}`)
    for (const host of this.#hosts) host.end()
  }

  #converge(): Promise<unknown> {
    return this.#until('every view to hold exactly the running nodes', (host) => host.hasConverged(this.size - 1))
  }

  #until(what: string, holds: (host: HostCalls) => Promise<boolean>): Promise<unknown> {
    return poll(what, async () => (await this.each(holds)).every(Boolean), {
      interval: POLL_INTERVAL_MS,
      timeout: this.#timeout
    })
  }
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
  { size, inFlight, seconds }: Job,
  { allowsDepartures = false, timeout = TIMEOUT_MS }: MeshRules
): Promise<Measurement> {
  const mesh = new Mesh(size, timeout)
  console.error(`\n${size} nodes in ${mesh.processes} processes; node-N runs in process N mod ${mesh.processes}`)
  try {
    const loading = (await mesh.usage()).cpuSeconds / mesh.processes
    const join = await mesh.phase('join', () => mesh.join(inFlight))
    const { dials } = await mesh.usage()
    const traffic = await mesh.phase('traffic', () => mesh.exchange())
    const settling = await mesh.phase('settling', () => delay(seconds!.warmUp * 1e3))
    const idle = await mesh.phase('idle', () => delay(seconds!.measured * 1e3))
    const { peakMiB, connections } = await mesh.usage()
    await mesh.crash()
    const { detections, falseDepartures, repeatedDepartures } = mesh
    const extra = {
      'idle % of a core': (100 * idle.cpuSeconds) / idle.seconds / size,
      'connections/join': dials / size,
      'false departures': falseDepartures.length,
      'repeated departures': repeatedDepartures,
      's to converge': join.seconds,
      'CPU s to load a process': loading,
      'traffic CPU s/node': traffic.cpuSeconds / size,
      'settling CPU s/node': settling.cpuSeconds / size,
      'idle connections/node': connections / size,
      'median s to detect a crash': detections[detections.length >> 1]!,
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
