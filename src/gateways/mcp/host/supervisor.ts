/** Starts a hosted MCP server and restarts it with backoff. */

import { MeshError, propertyOf, toRemoteShape } from '../../../../protocols/errors.ts'
import type { Agent } from '../../../agent/agent.ts'
import { BoundedSet } from '../../../base/core/collections/bounded-map.ts'
import { backoff } from '../../../base/core/retry.ts'
import { withDeadline } from '../../../base/deadline.ts'
import type { RandomSource } from '../../../base/ports.ts'
import { gatedFetch } from '../../../system/gated-fetch.ts'
import type { GatewayComponents } from '../../gateway.ts'
import { slicedFetch } from '../../sliced-fetch.ts'
import { APPS } from '../apps.ts'
import type { McpCommandServer, McpUrlServer } from '../config.ts'
import { LISTS, type ListName } from '../conventions.ts'
import { CallerSessions } from '../relay/caller-sessions.ts'
import { RELAYED_CAPABILITIES } from '../relay/client-profile.ts'
import { HostedServer } from '../relay/hosted-server.ts'
import { HostedSession } from '../relay/hosted-session.ts'
import { hostedAgent } from './hosted-agent.ts'
import { readTools } from './hosted-tools.ts'
import { digestOfSet, ListRevisions } from './list-revisions.ts'
import { PROBE_INTERVAL_MS, SILENT, type Upstream } from './upstream.ts'

const BACKOFF_BASE_MS = 250
/** Also the uptime after which the backoff starts over. */
const BACKOFF_MAX_MS = 30_000
/** How long the node's start waits. A slower server joins when it is ready. */
const START_WAIT_MS = 10_000
const FIRST_LIST_TIMEOUT_MS = 300_000
/** A server without sessions cannot announce that a deployment has changed its lists. */
const RELIST_MS = 30_000
/** The least time between two lists that unknown tools cause. */
const EARLY_RELIST_MS = 2_000
/** Unless the server announces a change, the pause is at least this many times as long as a list takes. */
const RELIST_FACTOR = 20
const WITHDRAW_TIMEOUT_MS = 1_000
const MAX_REPORTED = 20_000
const OUTPUT_TAIL_LENGTH = 1_000
const SHARED =
  "Several callers use one session, so each can read the state that the others leave. Set sessions: 'per-caller' or 'per-client' to separate them, or 'shared' to accept this."
const NO_ID =
  "Clients that send no Mcp-Session-Id, as in revision 2026-07-28, share their caller's session. Give each a value of its own for that header."
const NO_ROOTS = 'The server got an empty list of roots. Set "trustRoots" if every caller may choose its folders.'

export interface SupervisorOptions {
  readonly name: string
  readonly server: McpCommandServer | McpUrlServer
  readonly maxBytes: number
  readonly rng: RandomSource
}

type Definition = ReturnType<typeof hostedAgent> & { readonly digest: string; readonly tools: number }

/**
 * Supervisor of one hosted MCP server. The agent is registered only while the server is connected, so calls go to the
 * rest of the pool during a restart. A single loop does all connecting and listing.
 */
export class Supervisor {
  readonly #options: SupervisorOptions
  readonly #components: GatewayComponents
  readonly #firstAttempt = Promise.withResolvers<void>()
  readonly #revisions = new ListRevisions()
  /** Lost connections that are finishing their calls or closing. */
  readonly #retiring = new Set<Upstream>()
  readonly #reported = new BoundedSet<string>(MAX_REPORTED)
  readonly #server: HostedServer
  #upstream: Upstream | undefined
  #agent: Agent | undefined
  /** The agent that the connected server's last list describes. */
  #definition: Definition | undefined
  #published: Definition | undefined
  /** In monotonic ms. */
  #listedAt = 0
  /** The least pause between lists. A busy server delays a list, so the fastest one counts. */
  #listPause = Infinity
  #relistMs = RELIST_MS
  #stale = false
  #leaving = false
  #outputTail = ''
  #wake = (): void => {}

  constructor(options: SupervisorOptions, components: GatewayComponents) {
    this.#options = options
    this.#components = components
    this.#server = new HostedServer({
      name: options.name,
      components,
      callerSessions: (options.server.sessions ?? 'shared') === 'shared' ? undefined : this.#createCallerSessions(),
      onUnanswerable: (capability) => this.#reportOnce('mcp-relay-problem', unanswerable(capability)),
      onUnknownTool: () => {
        this.#relistMs = EARLY_RELIST_MS
        if (this.#upstream?.isOpen) this.#wake()
      },
      rethrow: ({ upstream }, error) => this.#rethrow(upstream, error)
    })
  }

  get busy(): boolean {
    return this.#server.busy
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
  drain(): Promise<void> {
    this.#leaving = true
    return this.#server.drain()
  }

  async stop(): Promise<void> {
    this.#leaving = true
    this.#firstAttempt.resolve()
    this.#wake()
    const closing = [this.#upstream, ...this.#retiring].map((upstream) => upstream?.close())
    await Promise.all([...closing, this.#server.stop()])
  }

  async #supervise(): Promise<void> {
    const { clock } = this.#components
    for (let failures = 0; !this.#leaving; failures++) {
      const began = clock.monotonic()
      const session = this.#createSession((list) => this.#listChanged(list))
      const { upstream } = session
      this.#upstream = upstream
      this.#outputTail = ''
      const error = await Promise.race([this.#serve(session), upstream.lost]).catch((reason: unknown) => reason)
      this.#wake()
      this.#definition = this.#published = undefined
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

  #createSession(onListChanged: (list: ListName) => void): HostedSession {
    const { name: agent, server, maxBytes } = this.#options
    const { clock, decoding, gate, emit } = this.#components
    const wanted = server.clientCapabilities ?? (['elicitation', 'sampling', 'roots', 'apps'] as const)
    const declared = wanted.filter((name) => name !== 'roots' || server.trustRoots)
    return new HostedSession({
      server,
      maxBytes,
      clock,
      limit: decoding,
      fetch: slicedFetch(gatedFetch(gate)),
      capabilities: Object.fromEntries(
        declared.map((name) => (name === 'apps' ? ['extensions', APPS] : [name, RELAYED_CAPABILITIES[name]]))
      ),
      onListChanged,
      onOutput: (message) => {
        this.#outputTail = `${this.#outputTail} ${message}`.slice(-OUTPUT_TAIL_LENGTH)
        emit({ kind: 'mcp-server-output', agent, message })
      },
      onLiveness: () => this.#review(),
      onRootsWithheld: () => this.#reportOnce('mcp-relay-problem', NO_ROOTS),
      onAmbiguous: (method) => emit({ kind: 'mcp-relay-problem', agent, message: ambiguous(method) }),
      onShared: (...callers) => {
        if (server.sessions === undefined) emit({ kind: 'mcp-session-shared', agent, callers, message: SHARED })
      }
    })
  }

  #createCallerSessions(): CallerSessions {
    const { name, server } = this.#options
    const { clock, emit } = this.#components
    return new CallerSessions({
      name,
      clock,
      server,
      create: ({ caller, profile }) => {
        if (server.sessions === 'per-client' && !profile.id && caller.startsWith('client:'))
          this.#reportOnce('mcp-relay-problem', NO_ID)
        // The tools are those of the supervisor's own session.
        return this.#createSession((list) => list !== 'tools' && this.#listChanged(list))
      },
      onEnded: (caller, reason) => emit({ kind: 'mcp-session-ended', agent: name, caller, reason })
    })
  }

  #listChanged(list: ListName): void {
    this.#revisions.increment(list)
    this.#stale = true
    if (this.#upstream?.isOpen) this.#wake()
  }

  async #serve(session: HostedSession): Promise<void> {
    const { upstream } = session
    await session.connect()
    const tools = await this.#list(session, FIRST_LIST_TIMEOUT_MS)
    if (upstream.isOpen) this.#components.emit({ kind: 'mcp-server-up', agent: this.#options.name, tools })
    this.#firstAttempt.resolve()
    upstream.monitor()
    while (upstream.isOpen) {
      const wait = this.#listedAt + Math.max(this.#relistMs, this.#listPause) - this.#components.clock.monotonic()
      if (upstream.isSilent) await this.#sleep(PROBE_INTERVAL_MS)
      else await (this.#stale || wait <= 0 ? this.#refresh(session) : this.#sleep(wait))
    }
  }

  /** If the list cannot be read, the previous tools stay in service until a later attempt succeeds. */
  async #refresh(session: HostedSession): Promise<void> {
    const { upstream } = session
    const wasAnnounced = this.#stale
    try {
      if (!wasAnnounced) await upstream.checkCapabilities().catch(() => {})
      // A list counts as a call in flight, so a long timeout would delay the restart of a hung server.
      await this.#list(session, Math.max(RELIST_MS, this.#listPause))
    } catch (error) {
      await upstream.probe()
      if (!upstream.isOpen) return
      const message = `The list of tools could not be updated. ${toRemoteShape(error).message}`
      this.#components.emit({ kind: 'mcp-list-problem', agent: this.#options.name, message })
      this.#listedAt = this.#components.clock.monotonic()
      await this.#sleep(PROBE_INTERVAL_MS)
      this.#stale ||= wasAnnounced
    }
  }

  /** Reads the tools, and publishes them if anything has changed. Returns their number. */
  async #list(shared: HostedSession, timeout: number): Promise<number> {
    const { upstream } = shared
    const { clock } = this.#components
    const began = clock.monotonic()
    this.#stale = false
    this.#relistMs = RELIST_MS
    const report = (problem: string): void => this.#reportOnce('mcp-list-problem', problem)
    const tools = await readTools(upstream, timeout, report)
    if (!upstream.isOpen) return tools.size
    this.#listedAt = clock.monotonic()
    this.#listPause = Math.min(this.#listPause, RELIST_FACTOR * (this.#listedAt - began))
    for (const list of LISTS) this.#revisions.compare(upstream, list, () => this.#listChanged(list))
    const { name, maxBytes } = this.#options
    const revisions = this.#revisions.counts
    const digest = digestOfSet([...tools, ...revisions])
    if (digest !== this.#definition?.digest) {
      const agent = hostedAgent({ name, server: this.#server, shared, tools, revisions, maxBytes, report })
      this.#definition = { ...agent, digest, tools: tools.size }
    }
    await this.#publish()
    return tools.size
  }

  /**
   * A silent server may only be busy, so it leaves the pool until it answers. It stays if no other host could take its
   * calls, if callers have sessions here, or if a client's answer is on its way.
   */
  get #wanted(): Definition | undefined {
    if (!this.#upstream?.isSilent || this.#server.isPerCaller || this.#server.hasQuestions) return this.#definition
    return [...this.#components.agents(this.#options.name)].some(({ local }) => !local) ? undefined : this.#definition
  }

  /** If the registration fails, the next list repeats it and reports the error. */
  #review(): void {
    const [wanted, agent] = [this.#wanted, this.#options.name]
    if (wanted !== undefined && this.#upstream?.isSilent) this.#reportOnce('mcp-relay-problem', SILENT)
    if (wanted === this.#published || this.#leaving) return
    if (wanted !== undefined) this.#components.emit({ kind: 'mcp-server-up', agent, tools: wanted.tools })
    else this.#components.emit({ kind: 'mcp-server-down', agent, message: SILENT, retryIn: PROBE_INTERVAL_MS })
    this.#publish().catch(() => {})
  }

  /** A contract cannot change, so a new instance replaces the old one. */
  async #publish(): Promise<void> {
    const wanted = this.#wanted
    if (wanted === this.#published || this.#leaving) return
    this.#published = wanted
    const registered = wanted && this.#components.register(wanted.contract, { handle: wanted.handle })
    const agent = await registered?.catch((error: unknown) => {
      this.#published = undefined
      throw error
    })
    const obsolete = wanted === this.#published ? this.#agent : agent
    if (wanted === this.#published) this.#agent = agent
    await withdraw(obsolete)
  }

  /** These problems recur with every list or call. */
  #reportOnce(kind: 'mcp-list-problem' | 'mcp-relay-problem', message: string): void {
    if (this.#reported.has(message)) return
    this.#reported.add(message)
    this.#components.emit({ kind, agent: this.#options.name, message })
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
    const timer = this.#components.clock.after(ms, resolve)
    this.#wake = resolve
    await promise
    timer.cancel()
  }
}

function ambiguous(method: string): string {
  return `A ${method} request was refused, because the calls of several clients could have caused it. sessions: 'per-client' separates them.`
}

function unanswerable(capability: string): string {
  return `The server asked a client that does not support ${capability}. If the server can do without, leave it out of "clientCapabilities".`
}

/** Running handlers continue. A peer that misses the timeout learns of the withdrawal later. */
async function withdraw(agent: Agent | undefined): Promise<void> {
  await agent?.close({ drain: false, timeout: WITHDRAW_TIMEOUT_MS }).catch(() => {})
}
