/** Lists the agents that an MCP client may call. */

import type { Tool } from '@modelcontextprotocol/server'
import * as v from 'valibot'
import type { Agent } from '../../agent/agent.ts'
import type { AgentDescription } from '../../contracts/types.ts'
import { isExposed } from '../expose.ts'
import { type ForwardedMethod, LISTS, type ListName, REVISION_METADATA } from './conventions.ts'
import { decodeCursor, encodeCursor, PAGE_BYTES } from './cursors.ts'
import { type MeshTool, toolsOf, withDetails } from './tool-definitions.ts'

const DETAILS_PER_QUERY = 1_000
/** The name and the index of the next tool. The index serves if that tool has gone. */
const CURSOR = v.tuple([v.string(), v.pipe(v.number(), v.safeInteger(), v.minValue(0))])

interface Snapshot {
  readonly agents: readonly AgentDescription[]
  /** A summary is replaced by its whole definition when the tool is first called. */
  readonly tools: Map<string, MeshTool>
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
  readonly #listeners = new Set<(list: ListName) => void>()
  readonly #unsubscribe: () => void
  #snapshot: Snapshot | undefined
  #started = 0
  #applied = 0

  constructor(agent: () => Agent, expose: readonly string[]) {
    this.agent = agent
    this.#expose = expose
    // If this fails, the next list request tries again and reports the error.
    const refresh = (): void => void this.#refresh().catch(() => {})
    this.#unsubscribe = agent().onDiscoveryChange(refresh)
    refresh()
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
    const { tools } = this.#snapshot?.tools.has(name) ? this.#snapshot : await this.#refresh()
    const tool = tools.get(name)
    if (tool?.digest === undefined) return tool
    const [whole] = await this.#detailed([tool])
    tools.set(name, whole!)
    return whole
  }

  async agents(): Promise<readonly AgentDescription[]> {
    return (await this.#refresh()).agents
  }

  async describe(agent: string): Promise<AgentDescription | undefined> {
    const isNamed = ({ name }: AgentDescription): boolean => name === agent
    return this.#snapshot?.agents.find(isNamed) ?? (await this.agents()).find(isNamed)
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
    return () => void this.#listeners.delete(listener)
  }

  close(): void {
    this.#unsubscribe()
    this.#listeners.clear()
  }

  async #detailed(tools: MeshTool[]): Promise<MeshTool[]> {
    const details = tools.filter(({ digest }) => digest !== undefined).map(({ type }) => type)
    if (details.length === 0) return tools
    return withDetails(tools, await this.agent().discover({ name: [...this.#expose], details }))
  }

  async #refresh(): Promise<Snapshot> {
    const sequence = ++this.#started
    const found = await this.agent().discover({ name: [...this.#expose] })
    const previous = this.#snapshot
    if (previous !== undefined && sequence < this.#applied) return previous
    const next = snapshotOf(found.filter(({ name }) => isExposed(this.#expose, name)))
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

function snapshotOf(agents: readonly AgentDescription[]): Snapshot {
  const tools = toolsOf(agents)
  const versions = {
    tools: JSON.stringify([...tools.values()]),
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
