/** Two Python workers behind a round-robin proxy in front of two gateways. Each has a spare that is started ahead. */

import assert from 'node:assert/strict'
import { roundRobin } from '../../kit/balancer.ts'
import { HostProcess } from '../../kit/host-process.ts'
import { until } from '../../kit/until.ts'
import { type WorkerEvent, WorkerProcess } from './worker-process.ts'

type Script = typeof import('../../kit/gateway-script.ts')

const SCRIPT = new URL('../../kit/gateway-script.ts', import.meta.url)
/** One worker in three cannot open a channel, so it uses a request for each exchange. */
const WITHOUT_CHANNEL = 3
const DRAIN_SECONDS = 60
/** A worker that still drains after this is killed, as by an orchestrator. A slow outer step may keep it that long. */
const GRACE_MS = 45_000
/** The jobs of a killed worker wait for the lease. On a busy machine, a living worker could lose a shorter one. */
const WORKER_OPTIONS = { concurrency: 16, lease: 20, drain_timeout: DRAIN_SECONDS }

interface Gateway {
  readonly host: HostProcess<Script>
  readonly url: string
}

export interface DeploymentOptions {
  readonly python: string
  readonly bootstrap: string[]
  handle(worker: string, event: WorkerEvent): unknown
}

export class Deployment implements AsyncDisposable {
  /** Rejects if a worker exits by itself. */
  readonly broken: Promise<never>
  readonly #options: DeploymentOptions
  readonly #broken = Promise.withResolvers<never>()
  readonly #started = new AsyncDisposableStack()
  readonly #gateways: Gateway[] = []
  readonly #workers: WorkerProcess[] = []
  readonly #withoutChannel = new WeakSet<WorkerProcess>()
  #proxy!: Awaited<ReturnType<typeof roundRobin>>
  #spareGateway: Promise<Gateway> | undefined
  #spareWorker: WorkerProcess | undefined
  #names = 0
  #added = 0

  constructor(options: DeploymentOptions) {
    this.#options = options
    this.broken = this.#broken.promise
    this.broken.catch(() => {})
  }

  /** The number of requests and channels that each gateway has got. */
  get served(): number[] {
    return [...this.#proxy.served.values()]
  }

  async start(): Promise<void> {
    const workers = [this.#startWorker(), this.#startWorker()]
    this.#gateways.push(...(await Promise.all([this.#startGateway(), this.#startGateway()])))
    this.#proxy = this.#started.use(await roundRobin(...this.#gateways.map(({ url }) => url)))
    for (const worker of workers) this.#addWorker(worker)
  }

  /** Call before each replacement, so that a fault can follow an event at once. */
  async prepare(): Promise<void> {
    this.#spareWorker ??= this.#startWorker()
    await (this.#spareGateway ??= this.#startGateway())
    const expected = this.#workers.filter((worker) => !this.#withoutChannel.has(worker)).length
    await until('the workers to open their channels', () => this.#proxy.channels().length >= expected)
  }

  /** The indexes of the gateways that hold a worker's channel. */
  get withChannels(): number[] {
    const held = this.#proxy.channels()
    return this.#gateways.flatMap(({ url }, index) => (held.includes(url) ? [index] : []))
  }

  isServing(name: string): boolean {
    return this.#workers.some((worker) => worker.name === name)
  }

  /** Resolves once the worker has exited, with whether it has drained. */
  async replaceWorker(name: string, signal: 'SIGTERM' | 'SIGKILL'): Promise<boolean> {
    const index = this.#workers.findIndex((worker) => worker.name === name)
    const worker = this.#workers.splice(index, 1)[0]!
    this.#addWorker(this.#spareWorker!)
    this.#spareWorker = undefined
    using _grace = setTimeout(() => void worker.kill('SIGKILL'), GRACE_MS)
    const exit = await worker.kill(signal)
    assert.ok(exit === 0 || exit === 'SIGKILL', `${name} has exited with ${exit}.\n${worker.log}`)
    return exit === 0
  }

  /** The proxy uses the gateway until it has exited, as a slow health check would. */
  async replaceGateway(index: number, how: 'stop' | 'kill'): Promise<void> {
    const { host, url } = this.#gateways[index]!
    const spare = (this.#gateways[index] = await this.#spareGateway!)
    this.#spareGateway = undefined
    this.#proxy.add(spare.url)
    if (how === 'stop') await host.call('stop', DRAIN_SECONDS * 1000)
    await host.kill()
    await this.#proxy.remove(url)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#workers.length = 0
    await this.#started.disposeAsync()
  }

  #startWorker(): WorkerProcess {
    const { python, handle } = this.#options
    const name = `python-${++this.#names}`
    const worker = new WorkerProcess(python, name, (event) => handle(name, event))
    this.#started.defer(async () => void (await worker.kill('SIGKILL')))
    return worker
  }

  #addWorker(worker: WorkerProcess): void {
    this.#workers.push(worker)
    if (++this.#added % WITHOUT_CHANNEL === 2) this.#withoutChannel.add(worker)
    const url = this.#withoutChannel.has(worker) ? this.#proxy.urlWithoutUpgrades : this.#proxy.url
    worker.serve({ url, ...WORKER_OPTIONS })
    void worker.closed.then((code) => {
      if (this.#workers.includes(worker))
        this.#broken.reject(new Error(`${worker.name} has exited with ${code}.\n${worker.log}`))
    })
  }

  async #startGateway(): Promise<Gateway> {
    const { bootstrap } = this.#options
    const options = { listen: ['/ip4/127.0.0.1/tcp/0'], bootstrap, transports: { http2: { listen: '127.0.0.1:0' } } }
    const host = await this.#started.use(new HostProcess<Script>(SCRIPT, options)).up()
    return { host, url: await host.call('url') }
  }
}
