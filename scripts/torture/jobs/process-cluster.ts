/** The cluster of the torture test: one process per host, with real sockets and data folders. */

import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { JOBS_GROUP } from '../../../protocols/replicated-jobs/constants.ts'
import type { NodeOptions } from '../../../src/index.ts'
import { repairData } from '../../../src/node/data-folder.ts'
import { HostProcess } from '../../../test/kit/host-process.ts'
import { type Files, MEMBERS, type MemberStatus } from '../../simulate/scenarios/paged-groups/hosts.ts'
import {
  type Cluster,
  DISKLESS_WORKER,
  HOSTS,
  hasDisk,
  SUBMITTER,
  WORKER
} from '../../simulate/scenarios/replicated-jobs/cluster.ts'
import { type HistoryEntry, nextJobNumber } from '../../simulate/scenarios/replicated-jobs/history.ts'
import type { JobPlan } from '../../simulate/scenarios/replicated-jobs/plan.ts'
import { SeededRandom } from '../../simulate/seeded-random.ts'
import { Violation } from '../../simulate/violation.ts'
import { Network } from '../consensus/network.ts'
import { filesOf } from './folder.ts'
import { HistoryFile } from './history-file.ts'

type Host = HostProcess<typeof import('./host-script.ts')>

const HOST_SCRIPT = new URL('./host-script.ts', import.meta.url)
const PORT = 4_101
/** Long enough for many elections and restarts on a busy machine. */
const LIMIT_MS = 240_000

export interface ProcessClusterOptions {
  /** Decides the jobs and the faults, but not their timing. */
  readonly seed: number
  /** The largest payload. Logs have their default sizes, so snapshots need large payloads. */
  readonly maxBytes: number
  /** The mean time between two new jobs, in ms. */
  readonly interval: number
  readonly note?: (text: string) => void
}

/** A killed host loses its unsynced writes. Each host has its own network namespace if that is permitted. */
export class ProcessCluster implements Cluster, AsyncDisposable {
  readonly chance: SeededRandom
  /** Undefined if network namespaces are unavailable. Partitions then have no effect. */
  readonly network: Network | undefined
  readonly historyFile: HistoryFile
  readonly #options: ProcessClusterOptions
  readonly #folder: string
  /** Each host's current or last process. */
  readonly #hosts = new Map<number, Host>()
  readonly #peers = new Map<number, string>()
  readonly #paused = new Set<number>()
  #starts = 0
  #isLoaded = false

  private constructor(options: ProcessClusterOptions, folder: string, network: Network | undefined) {
    this.#options = options
    this.#folder = folder
    this.network = network
    this.chance = new SeededRandom(`${options.seed}/torture`)
    this.historyFile = new HistoryFile(join(folder, 'history.jsonl'))
  }

  static async create(options: ProcessClusterOptions): Promise<ProcessCluster> {
    const folder = await mkdtemp(join(tmpdir(), 'phoenix-jobs-'))
    return new ProcessCluster(options, folder, await Network.create(HOSTS.length))
  }

  note(text: string): void {
    this.#options.note?.(text)
  }

  wait(ms: number): Promise<void> {
    return sleep(ms)
  }

  async until(invariant: string, holds: () => Promise<boolean>): Promise<void> {
    const end = performance.now() + LIMIT_MS
    while (!(await holds())) {
      if (performance.now() > end) {
        throw new Violation(invariant, { statuses: await Promise.all(MEMBERS.map((member) => this.status(member))) })
      }
      await sleep(50)
    }
  }

  history(): readonly HistoryEntry[] {
    return this.historyFile.read()
  }

  peerOf(host: number): string {
    return this.#peers.get(host)!
  }

  async status(member: number): Promise<MemberStatus | undefined> {
    const host = this.#hosts.get(member)
    return host === undefined || host.exited || this.#paused.has(member) ? undefined : host.call('statusOf', JOBS_GROUP)
  }

  async crash(...hosts: number[]): Promise<void> {
    for (const host of hosts) this.#paused.delete(host)
    await Promise.all(hosts.map((host) => this.#hosts.get(host)!.kill()))
  }

  async start(host: number): Promise<void> {
    const name = `host-${host}.${++this.#starts}`
    const namespace = this.network?.namespace(host)
    const child: Host = new HostProcess(HOST_SCRIPT, this.#optionsOf(host), hasDisk(host) ? {} : undefined, namespace)
    this.#hosts.set(host, child)
    this.#peers.set(host, (await child.up()).peerId)
    const recording = { file: this.historyFile.path, host: hasDisk(host) ? `host-${host}` : name, name }
    if (host === SUBMITTER) {
      await child.call('startSubmitter', recording)
      await this.setLoad(this.#isLoaded)
    } else if (!(host in MEMBERS)) await child.call('startWorker', recording)
  }

  async repair(host: number): Promise<void> {
    await repairData(this.#dataDir(host))
  }

  files(host: number): Files {
    return filesOf(this.#dataDir(host))
  }

  pause(host: number): void {
    this.#paused.add(host)
    this.#hosts.get(host)!.freeze()
  }

  async block(from: number, to: number): Promise<void> {
    await this.network?.cut(from, to)
  }

  async heal(): Promise<void> {
    for (const host of this.#paused) this.#hosts.get(host)!.thaw()
    this.#paused.clear()
    await this.network?.heal()
  }

  changeVoters(member: number, voters: readonly number[]): void {
    const peers = voters.map((host) => this.peerOf(host))
    // The member may be killed before it answers.
    this.#hosts
      .get(member)!
      .call('changeVoters', peers)
      .catch(() => {})
  }

  setLoad(on: boolean): Promise<void> {
    const { seed, maxBytes, interval } = this.#options
    this.#isLoaded = on
    const load = { seed, maxBytes, interval, first: nextJobNumber(this.history()) }
    return this.#submitter.call('setLoad', on ? load : undefined)
  }

  submit(plan: JobPlan): Promise<boolean> {
    return this.#submitter.call('submit', plan)
  }

  read(plans: readonly JobPlan[]): Promise<JobPlan[]> {
    return this.#submitter.call('unfinished', plans)
  }

  async audit(plans: readonly JobPlan[]): Promise<void> {
    await this.#submitter.call('watchAll', plans)
    for (const host of [WORKER, DISKLESS_WORKER]) await this.#hosts.get(host)!.call('count')
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.crash(...this.#hosts.keys())
    await this.network?.[Symbol.asyncDispose]()
    this.historyFile[Symbol.dispose]()
    await rm(this.#folder, { recursive: true, force: true })
  }

  get #submitter(): Host {
    return this.#hosts.get(SUBMITTER)!
  }

  #dataDir(host: number): string {
    return join(this.#folder, String(host))
  }

  #optionsOf(host: number): NodeOptions {
    const { network } = this
    const others = [...this.#hosts].filter(([other, { exited }]) => other !== host && !exited)
    return {
      name: `host-${host}`,
      // Handlers fail on purpose.
      logLevel: host in MEMBERS ? 'error' : 'silent',
      listen: [network === undefined ? '/ip4/127.0.0.1/tcp/0' : `/ip4/${network.address(host)}/tcp/${PORT}`],
      bootstrap: others.flatMap(([, { addresses }]) => addresses.slice(0, 1)),
      ...(hasDisk(host) && { dataDir: this.#dataDir(host) }),
      ...(host in MEMBERS && { controlPlane: { expect: 3 } })
    }
  }
}
