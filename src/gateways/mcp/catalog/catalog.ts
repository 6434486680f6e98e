/** Lists the agents that an MCP client may call. */

import type { Tool } from '@modelcontextprotocol/server'
import * as v from 'valibot'
import type { Agent } from '../../../agent/agent.ts'
import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { withDeadline } from '../../../base/deadline.ts'
import { Interner } from '../../../base/interner.ts'
import type { Clock } from '../../../base/ports.ts'
import { lastKnown } from '../../../contracts/last-known.ts'
import { digestOf } from '../../../contracts/summaries.ts'
import type { AgentDescription, OperationDescription } from '../../../contracts/types.ts'
import { isExposed } from '../../expose.ts'
import { pagesOf } from '../apps.ts'
import {
  type ForwardedMethod,
  LISTS,
  type ListName,
  metadataOf,
  RESOURCE_LISTS,
  REVISION_METADATA
} from '../conventions.ts'
import { invalidParams } from '../mesh-requests.ts'
import { type AppTools, appToolsOf, definitionFor } from './app-tools.ts'
import { decodeCursor, encodeCursor, PAGE_BYTES } from './cursors.ts'
import type { ServerResources } from './resource-owners.ts'
import { type MeshTool, toolsOf, withDetails } from './tool-definitions.ts'

const DETAILS_PER_QUERY = 1_000
/** A name stays ambiguous for this long after one of its servers has gone, because that server's pages are still open. */
export const CONTESTED_MS = 600_000
const MAX_CONTESTED = 1_024
/** How long a call waits for a stale catalog to be refreshed. A host that does not answer must not delay it more. */
const REFRESH_WAIT_MS = 250
/** The name and the index of the next tool. The index serves if that tool has gone. */
const CURSOR = v.tuple([v.string(), v.pipe(v.number(), v.safeInteger(), v.minValue(0))])

/** Callers share a snapshot only if discovery has given each of them the same agents and operations. */
const snapshots = new Interner<Snapshot>()
const operationDigests = new WeakMap<OperationDescription, string>()

export interface Snapshot extends Pick<AppTools, 'contested'> {
  readonly agents: readonly AgentDescription[]
  readonly tools: ReadonlyMap<string, MeshTool>
  readonly resourceServers: readonly (Pick<ServerResources, 'program' | 'pages'> & { agent: AgentDescription })[]
  /** Text that changes whenever the list does. */
  readonly versions: Readonly<Record<ListName, string>>
}

/**
 * Cached view of the exposed agents that one caller may use. A stale entry grants nothing, because the mesh checks its
 * access rules on every call.
 */
export class Catalog {
  /** Returns the agent that acts for the caller. */
  readonly agent: () => Agent
  readonly #expose: readonly string[]
  readonly #clock: Pick<Clock, 'after' | 'monotonic'>
  readonly #listeners = new Set<(list: ListName) => void>()
  readonly #unsubscribe: () => void
  /** The whole definitions of the summarized tools that the caller has called. */
  readonly #called = new WeakMap<MeshTool, MeshTool>()
  readonly #contested = new BoundedMap<string, { servers: readonly string[]; until: number }>(MAX_CONTESTED)
  #snapshot: Snapshot | undefined
  #isStale = true
  #refreshing: Promise<unknown> | undefined
  #started = 0
  #applied = 0

  constructor(agent: () => Agent, expose: readonly string[], clock: Pick<Clock, 'after' | 'monotonic'>) {
    this.#clock = clock
    this.agent = agent
    this.#expose = expose
    this.#unsubscribe = agent().onDiscoveryChange(() => this.#invalidate())
  }

  /** One page of `tools/list`. `hasApps` is undefined if the client's capabilities are unknown. */
  async listTools(cursor?: string, hasApps?: boolean): Promise<{ tools: Tool[]; nextCursor?: string }> {
    const [name, index] = cursor === undefined ? [undefined, 0] : decodeCursor(CURSOR, cursor)
    const all = [...(await this.#refresh()).tools.values()].filter(({ isAlias }) => hasApps || !isAlias)
    const named = all.findIndex(({ definition }) => definition.name === name)
    const tools: Tool[] = []
    const schemaIds = new Map<string, string>()
    let bytes = 0
    for (let at = named < 0 ? index : named; at < all.length; ) {
      for (const tool of await this.#detailed(all.slice(at, at + DETAILS_PER_QUERY))) {
        const { definition, digest } = tool
        bytes += Buffer.byteLength(JSON.stringify(definition))
        if (bytes > PAGE_BYTES && tools.length > 0) return { tools, nextCursor: encodeCursor([definition.name, at]) }
        // A summary remains only if its host has failed, which discovery reports, or the tool has just changed.
        const shown = digest === undefined ? definitionFor(tool, hasApps) : undefined
        if (shown !== undefined) tools.push(withoutReusedId(shown, schemaIds))
        at++
      }
    }
    return { tools }
  }

  async tool(name: string): Promise<MeshTool | undefined> {
    const tool = (await this.#cached())?.tools.get(name) ?? (await this.#refresh()).tools.get(name)
    const rivals = tool === undefined || tool.isAlias ? this.#contested.get(name) : undefined
    if (rivals !== undefined && rivals.until > performance.now()) {
      const message = `The tool name "${name}" is ambiguous: the servers ${rivals.servers.join(', ')} have it. Use its listed name, or expose only one of them to this client.`
      throw invalidParams(message)
    }
    if (tool?.digest !== undefined) this.#called.set(tool, (await this.#detailed([this.#called.get(tool) ?? tool]))[0]!)
    const whole = tool && (this.#called.get(tool) ?? tool)
    return whole && definitionFor(whole, true) && whole
  }

  async agents(): Promise<readonly AgentDescription[]> {
    return (await this.#refresh()).agents
  }

  async describe(agent: string): Promise<AgentDescription | undefined> {
    const isNamed = ({ name }: AgentDescription): boolean => name === agent
    return (await this.#cached())?.agents.find(isNamed) ?? (await this.agents()).find(isNamed)
  }

  exposes(agent: string): boolean {
    return isExposed(this.#expose, agent)
  }

  /** The current snapshot, or the previous one if a host is slow to describe its agents. */
  recent(): Promise<Snapshot> {
    if (this.#snapshot === undefined) return this.#refresh()
    return withDeadline(this.#refresh(), this.#clock, { timeout: REFRESH_WAIT_MS }).catch(() => this.#snapshot!)
  }

  /** Returns a function that removes the listener. */
  onChange(listener: (list: ListName) => void): () => void {
    this.#listeners.add(listener)
    if (this.#isStale) this.#invalidate()
    return () => void this.#listeners.delete(listener)
  }

  close(): void {
    this.#unsubscribe()
    this.#listeners.clear()
  }

  /** A change costs a query only for a caller that listens. If it fails, the next request reports the error. */
  #invalidate(): void {
    this.#isStale = true
    if (this.#listeners.size > 0) this.#refresh().catch(() => {})
  }

  async #cached(): Promise<Snapshot | undefined> {
    if (this.#isStale && this.#snapshot !== undefined)
      this.#refreshing = withDeadline(this.#refresh(), this.#clock, { timeout: REFRESH_WAIT_MS }).catch(() => {})
    await this.#refreshing
    return this.#snapshot
  }

  async #detailed(tools: MeshTool[]): Promise<MeshTool[]> {
    const details = tools.filter(({ digest }) => digest !== undefined).map(({ type }) => type)
    if (details.length === 0) return tools
    return withDetails(tools, await this.agent().discover(lastKnown({ name: [...this.#expose], details })))
  }

  async #refresh(): Promise<Snapshot> {
    const sequence = ++this.#started
    this.#isStale = false
    const found = await this.agent().discover(lastKnown({ name: [...this.#expose] }))
    const previous = this.#snapshot
    if (previous !== undefined && sequence < this.#applied) return previous
    const agents = found.filter(({ name }) => isExposed(this.#expose, name))
    const key = JSON.stringify(agents.map((agent) => ({ ...agent, operations: agent.operations.map(digestOnce) })))
    const next = snapshots.intern(key, () => snapshotOf(agents))
    this.#snapshot = next
    this.#applied = sequence
    const until = performance.now() + CONTESTED_MS
    for (const [name, servers] of [...(previous?.contested ?? []), ...next.contested])
      this.#contested.touch(name, { servers, until })
    for (const list of LISTS) {
      if (previous === undefined || previous.versions[list] === next.versions[list]) continue
      for (const listener of this.#listeners) listener(list)
    }
    return next
  }
}

/** A client keeps one schema per `$id`, and would check this tool's results against another tool's schema. */
function withoutReusedId(tool: Tool, schemas: Map<string, string>): Tool {
  const { outputSchema, ...rest } = tool
  if (typeof outputSchema?.$id !== 'string') return tool
  const json = JSON.stringify(outputSchema)
  if (!schemas.has(outputSchema.$id)) schemas.set(outputSchema.$id, json)
  return schemas.get(outputSchema.$id) === json ? tool : rest
}

function digestOnce(operation: OperationDescription): string {
  if (!operationDigests.has(operation)) operationDigests.set(operation, digestOf(JSON.stringify(operation)))
  return operationDigests.get(operation)!
}

function snapshotOf(agents: readonly AgentDescription[]): Snapshot {
  const listed = toolsOf(agents)
  const { aliases, contested } = appToolsOf(agents, listed)
  const tools = new Map([...listed, ...aliases])
  const byAgent = Map.groupBy(listed.values(), ({ agent }) => agent)
  const hasResources = (agent: AgentDescription): boolean =>
    (['resources/read', ...RESOURCE_LISTS] as const).some((method) => metadataOf(agent, method))
  const resourceServers = agents.filter(hasResources).map((agent) => {
    const own = byAgent.get(agent.name) ?? []
    const program = digestOf(own.map(({ type }) => type).join() || String(agent.description))
    return { agent, program, pages: new Set(own.flatMap(({ definition }) => pagesOf(definition))) }
  })
  const versions = {
    tools: digestOf(JSON.stringify([...tools.values()])),
    resources: JSON.stringify(revisionsOf(agents, 'resources/list')),
    prompts: JSON.stringify(revisionsOf(agents, 'prompts/list'))
  }
  return { agents, tools, contested, resourceServers, versions }
}

function revisionsOf(agents: readonly AgentDescription[], method: ForwardedMethod): [string, unknown][] {
  return serversWith(agents, method).map((agent) => [agent.name, metadataOf(agent, method)![REVISION_METADATA]])
}

/** The hosted servers that support a method, sorted by name. */
export function serversWith(agents: readonly AgentDescription[], method: ForwardedMethod): AgentDescription[] {
  return agents.filter((agent) => metadataOf(agent, method)?.[REVISION_METADATA] !== undefined)
}
