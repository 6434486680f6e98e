/** Starts a hosted MCP server and restarts it with backoff. */

import { MeshError, propertyOf, toRemoteShape } from '../../../protocols/errors.ts'
import type { Agent } from '../../agent/agent.ts'
import { backoff } from '../../base/core/retry.ts'
import { withDeadline } from '../../base/deadline.ts'
import type { RandomSource, Timer } from '../../base/ports.ts'
import { gatedFetch } from '../../system/gated-fetch.ts'
import type { GatewayComponents } from '../gateway.ts'
import type { McpCommandServer, McpUrlServer } from './config.ts'
import type { ListName } from './conventions.ts'
import { hostedAgent } from './hosted-agent.ts'
import { readTools } from './hosted-tools.ts'
import { Upstream } from './upstream.ts'

const BACKOFF_BASE_MS = 250
/** Also the uptime after which the backoff starts over. */
const BACKOFF_MAX_MS = 30_000
/** How long the node's start waits. A slower server joins when it is ready. */
const START_WAIT_MS = 10_000
const PROBE_INTERVAL_MS = 5_000
const WITHDRAW_TIMEOUT_MS = 1_000
const MAX_REPORTED = 20_000
const OUTPUT_TAIL_LENGTH = 1_000

export interface SupervisorOptions {
  readonly name: string
  readonly server: McpCommandServer | McpUrlServer
  readonly maxBytes: number
  readonly rng: RandomSource
}

/**
 * Supervisor of one hosted MCP server. The agent is registered only while the server is connected, so calls go to the
 * rest of the pool during a restart. A single loop does all connecting and registering.
 */
export class Supervisor {
  readonly #options: SupervisorOptions
  readonly #components: GatewayComponents
  readonly #firstAttempt = Promise.withResolvers<void>()
  readonly #revisions = new Map<ListName, number>()
  /** Lost connections that are finishing their calls or closing. */
  readonly #retiring = new Set<Upstream>()
  readonly #reported = new Set<string>()
  #upstream: Upstream | undefined
  #agent: Agent | undefined
  #stale = false
  #leaving = false
  #outputTail = ''
  #wake = (): void => {}

  constructor(options: SupervisorOptions, components: GatewayComponents) {
    this.#options = options
    this.#components = components
  }

  /** Rejects with `ERR_CONFIG` if the command cannot be executed. Any other failure is retried. */
  async start(): Promise<void> {
    void this.#supervise()
    const { clock } = this.#components
    await withDeadline(this.#firstAttempt.promise, clock, { timeout: START_WAIT_MS }).catch((error: MeshError) => {
      if (error.code !== 'ERR_TIMEOUT') throw error
    })
  }

  /** Stops restarting and registering. The server keeps running for the calls in flight. */
  drain(): void {
    this.#leaving = true
  }

  async stop(): Promise<void> {
    this.#leaving = true
    this.#firstAttempt.resolve()
    this.#wake()
    await Promise.all([this.#upstream, ...this.#retiring].map((upstream) => upstream?.close()))
  }

  async #supervise(): Promise<void> {
    const { clock } = this.#components
    for (let failures = 0; !this.#leaving; failures++) {
      const began = clock.monotonic()
      const upstream = this.#createUpstream()
      const error = await Promise.race([this.#serve(upstream), upstream.lost]).catch((reason: unknown) => reason)
      this.#wake()
      await Promise.all([withdraw(this.#agent), this.#retire(upstream)])
      if (this.#leaving) return
      if (clock.monotonic() - began > BACKOFF_MAX_MS) failures = 0
      const ceiling = backoff(BACKOFF_BASE_MS, failures, BACKOFF_MAX_MS)
      const retryIn = Math.round((ceiling * (1 + this.#options.rng.random())) / 2)
      this.#reportDown(error, retryIn)
      await this.#sleep(retryIn)
    }
  }

  /** A command must end before it starts again, because it may hold a port or a lock. */
  async #retire(upstream: Upstream): Promise<void> {
    if (!('url' in this.#options.server)) return upstream.close()
    this.#retiring.add(upstream)
    void upstream.retire().then(() => this.#retiring.delete(upstream))
  }

  #createUpstream(): Upstream {
    const { name, server, maxBytes } = this.#options
    this.#outputTail = ''
    const upstream: Upstream = new Upstream({
      server,
      maxBytes,
      limit: this.#components.decoding,
      fetch: gatedFetch(this.#components.gate),
      onListChanged: (list) => {
        this.#revisions.set(list, (this.#revisions.get(list) ?? 0) + 1)
        this.#stale = true
        if (upstream.isOpen) this.#wake()
      },
      onOutput: (message) => {
        this.#outputTail = `${this.#outputTail} ${message}`.slice(-OUTPUT_TAIL_LENGTH)
        this.#components.emit({ kind: 'mcp-server-output', agent: name, message })
      }
    })
    this.#upstream = upstream
    return upstream
  }

  async #serve(upstream: Upstream): Promise<void> {
    await upstream.connect()
    const tools = await this.#register(upstream)
    if (upstream.isOpen) this.#components.emit({ kind: 'mcp-server-up', agent: this.#options.name, tools })
    this.#firstAttempt.resolve()
    while (upstream.isOpen) {
      if (!this.#stale) await this.#sleep(PROBE_INTERVAL_MS)
      await (this.#stale ? this.#refresh(upstream) : upstream.probe())
    }
  }

  /** If the list cannot be read, the previous tools stay in service until a later attempt succeeds. */
  async #refresh(upstream: Upstream): Promise<void> {
    try {
      await this.#register(upstream)
    } catch (error) {
      await upstream.probe()
      if (!upstream.isOpen) return
      const message = `The list of tools could not be updated. ${toRemoteShape(error).message}`
      this.#components.emit({ kind: 'mcp-list-problem', agent: this.#options.name, message })
      await this.#sleep(PROBE_INTERVAL_MS)
      this.#stale = true
    }
  }

  /** A contract cannot change, so a new instance replaces the old one. Returns the number of tools. */
  async #register(upstream: Upstream): Promise<number> {
    this.#stale = false
    const report = (problem: string): void => this.#reportOnce(problem)
    const tools = await readTools(upstream, report)
    if (this.#leaving) return tools.size
    const { name, maxBytes } = this.#options
    const rethrow = (error: unknown): Promise<never> => this.#rethrow(upstream, error)
    const revisions = this.#revisions
    const { contract, handle } = hostedAgent({ name, upstream, tools, revisions, maxBytes, report, rethrow })
    const agent = await this.#components.register(contract, { handle })
    const obsolete = upstream.isOpen ? this.#agent : agent
    if (upstream.isOpen) this.#agent = agent
    await withdraw(obsolete)
    return tools.size
  }

  /** Lists are read again and again, and would repeat their problems each time. */
  #reportOnce(message: string): void {
    if (this.#reported.has(message)) return
    if (this.#reported.size === MAX_REPORTED) this.#reported.clear()
    this.#reported.add(message)
    this.#components.emit({ kind: 'mcp-list-problem', agent: this.#options.name, message })
  }

  /** Withdraws the agent of a lost server before the call fails, so that a retry goes to another host. */
  async #rethrow(upstream: Upstream, cause: unknown): Promise<never> {
    if (upstream.isOpen || typeof propertyOf(cause, 'code') === 'number') throw cause
    if (upstream === this.#upstream) await withdraw(this.#agent)
    const message = `The MCP server "${this.#options.name}" disconnected. The call may have run.`
    throw new MeshError('ERR_LINK_CLOSED', message, { cause })
  }

  #reportDown(error: unknown, retryIn: number): void {
    const { name } = this.#options
    const cause = propertyOf(error, 'cause')
    const reason = toRemoteShape(error).message + (cause === undefined ? '' : ` (${toRemoteShape(cause).message})`)
    const message = this.#outputTail === '' ? reason : `${reason} Last output:${this.#outputTail}`
    this.#components.emit({ kind: 'mcp-server-down', agent: name, message, retryIn })
    if (String(propertyOf(error, 'syscall')).startsWith('spawn')) {
      const key = `mcp.servers.${name}.command`
      const text = `${key} cannot be run: ${reason}. Check the program and "cwd", and put arguments in "args".`
      this.#firstAttempt.reject(new MeshError('ERR_CONFIG', text, { cause: error, details: { key } }))
    } else {
      this.#firstAttempt.resolve()
    }
  }

  /** Waits for `ms`, or until `#wake` is called. */
  async #sleep(ms: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    const timer: Timer = this.#components.clock.after(ms, resolve)
    this.#wake = resolve
    await promise
    timer.cancel()
  }
}

/** Running handlers continue. A peer that misses the timeout learns of the withdrawal later. */
async function withdraw(agent: Agent | undefined): Promise<void> {
  await agent?.close({ drain: false, timeout: WITHDRAW_TIMEOUT_MS }).catch(() => {})
}
