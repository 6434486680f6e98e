/** Serves MCP's Streamable HTTP transport at `/mcp`. */

import type { Timer } from '../../../base/ports.ts'
import { stoppedError } from '../../../base/stopped-error.ts'
import type { GatewayComponents } from '../../gateway.ts'
import type { HttpCaller, HttpMount } from '../../http2/mount.ts'
import { localTaskWarning } from '../../tasks/deployment.ts'
import type { McpOptions } from '../config.ts'
import { GatewayTasks } from '../tasks/gateway-tasks.ts'
import { CallerEndpoint } from './caller-endpoint.ts'
import { CallerView, type ViewSettings } from './caller-view.ts'

const PATH = '/mcp'
/** A caller or session without a stream is forgotten after one to two intervals without a request. */
const SWEEP_MS = 600_000
/** Callers with an open stream are kept beyond this. The listener limits the streams. */
const MAX_ENDPOINTS = 1_024

export class McpMount implements HttpMount {
  readonly paths = [PATH]
  readonly agentsAt = (): readonly string[] => this.#expose
  readonly isSubscription = (_: string, method: unknown): boolean => method === 'subscriptions/listen'
  readonly #expose: readonly string[]
  readonly #maxBytes: number
  /** By caller name, least recently used first. */
  readonly #endpoints = new Map<string, CallerEndpoint>()
  readonly #taskStorage: McpOptions['tasks']
  #settings: ViewSettings | undefined
  #sweeper: Timer | undefined

  constructor(expose: readonly string[], maxBytes: number, taskStorage?: McpOptions['tasks']) {
    this.#taskStorage = taskStorage
    this.#expose = expose
    this.#maxBytes = maxBytes
  }

  start(components: GatewayComponents): void {
    const { clock, jobs, decoding } = components
    const onLocalTask = localTaskWarning(components, 'mcp', this.#taskStorage)
    const tasks = new GatewayTasks({ storage: this.#taskStorage, clock, jobs, maxBytes: this.#maxBytes, onLocalTask })
    this.#settings = { clock, maxBytes: this.#maxBytes, limit: decoding, tasks }
  }

  handle(request: Request, caller: HttpCaller, body: Uint8Array): Promise<Response> {
    if (this.#settings === undefined) throw stoppedError()
    const endpoint = this.#endpoints.get(caller.name) ?? this.#createEndpoint(caller, this.#settings)
    this.#endpoints.delete(caller.name)
    this.#endpoints.set(caller.name, endpoint)
    this.#sweeper ??= this.#settings.clock.after(SWEEP_MS, () => this.#sweep())
    return endpoint.handle(request, caller, body)
  }

  get abandoned(): number {
    return this.#settings?.tasks.abandoned ?? 0
  }

  async drain(): Promise<void> {
    await this.#settings?.tasks.drain()
  }

  async stop(): Promise<void> {
    this.#settings?.tasks.stop()
    this.#sweeper?.cancel()
    this.#settings = undefined
    await Promise.all(Array.from(this.#endpoints.values(), (endpoint) => endpoint.close()))
  }

  #createEndpoint(caller: HttpCaller, settings: ViewSettings): CallerEndpoint {
    if (this.#endpoints.size >= MAX_ENDPOINTS) {
      const idle = this.#endpoints.entries().find(([, { hasStreams }]) => !hasStreams)
      if (idle !== undefined) this.#forget(...idle)
    }
    return new CallerEndpoint(new CallerView(() => caller.agent(PATH), this.#expose, settings))
  }

  #sweep(): void {
    for (const [name, endpoint] of this.#endpoints) if (endpoint.sweep()) this.#forget(name, endpoint)
    this.#sweeper = this.#endpoints.size === 0 ? undefined : this.#settings?.clock.after(SWEEP_MS, () => this.#sweep())
  }

  #forget(name: string, endpoint: CallerEndpoint): void {
    this.#endpoints.delete(name)
    endpoint.release()
  }
}
