/** Lists the agents that an MCP client may call. */

import type { Tool } from '@modelcontextprotocol/server'
import * as v from 'valibot'
import type { Agent } from '../../agent/agent.ts'
import { withDeadline } from '../../base/deadline.ts'
import { Interner } from '../../base/interner.ts'
import type { Clock } from '../../base/ports.ts'
import { digestOf } from '../../contracts/summaries.ts'
import type { AgentDescription, OperationDescription } from '../../contracts/types.ts'
import { isExposed } from '../expose.ts'
import { type ForwardedMethod, LISTS, type ListName, REVISION_METADATA } from './conventions.ts'
import { decodeCursor, encodeCursor, PAGE_BYTES } from './cursors.ts'
import { type MeshTool, toolsOf, withDetails } from './tool-definitions.ts'

const DETAILS_PER_QUERY = 1_000
/** How long a call waits for a stale catalog to be refreshed. A host that does not answer must not delay it more. */
const REFRESH_WAIT_MS = 250
/** The name and the index of the next tool. The index serves if that tool has gone. */
const CURSOR = v.tuple([v.string(), v.pipe(v.number(), v.safeInteger(), v.minValue(0))])

/** Callers share a snapshot only if discovery has given each of them the same agents and operations. */
const snapshots = new Interner<Snapshot>()
const operationDigests = new WeakMap<OperationDescription, string>()

interface Snapshot {
  readonly agents: readonly AgentDescription[]
  readonly tools: ReadonlyMap<string, MeshTool>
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
  readonly #clock: Pick<Clock, 'after'>
  readonly #listeners = new Set<(list: ListName) => void>()
  readonly #unsubscribe: () => void
  /** The whole definitions of the summarized tools that the caller has called. */
  readonly #called = new WeakMap<MeshTool, MeshTool>()
  #snapshot: Snapshot | undefined
  #isStale = true
  #refreshing: Promise<unknown> | undefined
  #started = 0
  #applied = 0

  constructor(agent: () => Agent, expose: readonly string[], clock: Pick<Clock, 'after'>) {
    this.#clock = clock
    this.agent = agent
    this.#expose = expose
    this.#unsubscribe = agent().onDiscoveryChange(() => this.#invalidate())
  }

  /** One page of `tools/list`. */
  async listTools(cursor?: string): Promise<{ tools: Tool[]; nextCursor?: string }> {
    const [name, index] = cursor === undefined ? [undefined, 0] : decodeCursor(CURSOR, cursor)
    const all = [...(await this.#refresh()).tools.values()]
    const named = all.findIndex(({ definition }) => definition.name === name)
    const tools: Tool[] = []
    const schemaIds = new Map<string, string>()
    let bytes = 0
    for (let at = named < 0 ? index : named; at < all.length; ) {
      for (const { definition, digest } of await this.#detailed(all.slice(at, at + DETAILS_PER_QUERY))) {
        bytes += Buffer.byteLength(JSON.stringify(definition))
        if (bytes > PAGE_BYTES && tools.length > 0) return { tools, nextCursor: encodeCursor([definition.name, at]) }
        // A summary remains only if its host has failed, which discovery reports, or the tool has just changed.
        if (digest === undefined) tools.push(withoutReusedId(definition, schemaIds))
        at++
      }
    }
    return { tools }
  }

  async tool(name: string): Promise<MeshTool | undefined> {
    const tool = (await this.#cached())?.tools.get(name) ?? (await this.#refresh()).tools.get(name)
    if (tool?.digest === undefined) return tool
    const [whole] = await this.#detailed([this.#called.get(tool) ?? tool])
    this.#called.set(tool, whole!)
    return whole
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

  /** The names of the hosted servers that support a method, sorted. */
  async serversWith(method: ForwardedMethod): Promise<string[]> {
    return revisionsOf((await this.#refresh()).agents, method).map(({ name }) => name)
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
    return withDetails(tools, await this.agent().discover({ name: [...this.#expose], details }))
  }

  async #refresh(): Promise<Snapshot> {
    const sequence = ++this.#started
    this.#isStale = false
    const found = await this.agent().discover({ name: [...this.#expose] })
    const previous = this.#snapshot
    if (previous !== undefined && sequence < this.#applied) return previous
    const agents = found.filter(({ name }) => isExposed(this.#expose, name))
    const key = JSON.stringify(agents.map((agent) => ({ ...agent, operations: agent.operations.map(digestOnce) })))
    const next = snapshots.intern(key, () => snapshotOf(agents))
    this.#snapshot = next
    this.#applied = sequence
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
  const tools = toolsOf(agents)
  const versions = {
    tools: digestOf(JSON.stringify([...tools.values()])),
    resources: JSON.stringify(revisionsOf(agents, 'resources/list')),
    prompts: JSON.stringify(revisionsOf(agents, 'prompts/list'))
  }
  return { agents, tools, versions }
}

function revisionsOf(
  agents: readonly AgentDescription[],
  method: ForwardedMethod
): { name: string; revision: unknown }[] {
  return agents.flatMap(({ name, operations }) => {
    const revision = operations.find(({ type }) => type === method)?.metadata?.[REVISION_METADATA]
    return revision === undefined ? [] : [{ name, revision }]
  })
}
