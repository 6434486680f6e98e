/** Lists the agents that an MCP client may call. */

import type { Agent } from '../../agent/agent.ts'
import type { AgentDescription } from '../../contracts/types.ts'
import { isExposed } from '../expose.ts'
import { type ForwardedMethod, LISTS, type ListName, REVISION_METADATA } from './conventions.ts'
import { type MeshTool, toolsOf } from './tool-definitions.ts'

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

  async tools(): Promise<MeshTool[]> {
    return [...(await this.#refresh()).tools.values()]
  }

  async tool(name: string): Promise<MeshTool | undefined> {
    return this.#snapshot?.tools.get(name) ?? (await this.#refresh()).tools.get(name)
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
