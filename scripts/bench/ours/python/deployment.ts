/** Three voters, a gateway and one Python worker, each in its own process. The producer is in this process. */
import type { ChildProcess } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { JOBS_GROUP } from '../../../../protocols/replicated-jobs/constants.ts'
import type { Agent, Node } from '../../../../src/index.ts'
import { watchCpu } from '../../harness/cpu-by-role.ts'
import { peakMiBOf } from '../../harness/other-process.ts'
import { Forked } from '../../harness/process.ts'
import { isProfiling, profileName } from '../../harness/profile.ts'
import type { Job } from '../../harness/types.ts'
import { ControlPlane, joinAsClient } from '../control-plane/control-plane.ts'
import type { GatewayCalls } from './gateway.ts'
import { startPython } from './interpreter.ts'

const GATEWAY = new URL('./gateway.ts', import.meta.url)
const WORKER = fileURLToPath(new URL('./worker.py', import.meta.url))

export type EventLoop = 'asyncio' | 'uvloop'

export class Deployment implements AsyncDisposable {
  readonly #started = new AsyncDisposableStack()
  #plane!: ControlPlane
  #gateway!: Forked<GatewayCalls>
  #producer!: Agent
  node!: Node
  /** The gateway's URL. */
  url!: string
  worker!: ChildProcess

  /** Starts everything except the worker. */
  async start(): Promise<void> {
    const plane = (this.#plane = this.#started.use(await ControlPlane.start(JOBS_GROUP)))
    const gateway = (this.#gateway = new Forked<GatewayCalls>(GATEWAY))
    this.#started.defer(() => gateway.calls.saveProfile().finally(() => gateway.kill()))
    this.url = await gateway.calls.start(plane.addresses)
    this.node = await joinAsClient('producer', plane.addresses)
    this.#started.defer(() => this.node.stop({ drain: false }))
    this.#producer = await this.node.agent('producer')
  }

  startWorker(slots: number, loop: EventLoop = 'asyncio'): void {
    this.worker = this.#started.use(startPython(WORKER, this.url, String(slots), loop))
  }

  /** Resolves with the job's id. */
  async submit(type: string, data: unknown): Promise<string> {
    return (await this.#producer.send('worker', data, { type, durable: 'replicated', timeout: 60_000 })).id
  }

  get pids(): number[] {
    return [...this.#plane.pids, this.#gateway.pid, this.worker.pid!]
  }

  get peakMiB(): number {
    return this.pids.reduce((sum, pid) => sum + peakMiBOf(pid), 0)
  }

  async startProfiles(job: Job): Promise<void> {
    if (!isProfiling()) return
    await this.#plane.startProfiles(profileName(job))
    await this.#gateway.calls.startProfile(`${profileName(job)}-gateway`)
  }

  /** Returns a function that gives each role's CPU time since this call, per message. */
  watchCpu(): (messages: number) => Record<string, number> {
    return watchCpu({ worker: [this.worker.pid!], gateway: [this.#gateway.pid], voters: this.#plane.pids })
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#started.disposeAsync()
  }
}
