/** Lists the resources and prompts of hosted MCP servers. */

import {
  type Prompt,
  type ProtocolError,
  ProtocolErrorCode,
  type Resource,
  type ResourceTemplateType,
  type ServerContext
} from '@modelcontextprotocol/server'
import type { Catalog } from './catalog.ts'
import type { ForwardedMethod } from './conventions.ts'
import { requestOptionsOf, toProtocolError, withFailover } from './mesh-requests.ts'

const LIST_TIMEOUT_MS = 10_000

export interface Listed<T> {
  readonly server: string
  readonly item: T
}

/** Merges the lists of the exposed hosted servers, for one MCP request. */
export class HostedLists {
  readonly #catalog: Catalog
  readonly #context: ServerContext

  constructor(catalog: Catalog, context: ServerContext) {
    this.#catalog = catalog
    this.#context = context
  }

  async listResources(): Promise<{ resources: Resource[] }> {
    const byUri = Map.groupBy(await this.resources(), ({ item }) => item.uri)
    return { resources: Array.from(byUri.values(), ([first]) => first!.item) }
  }

  async listTemplates(): Promise<{ resourceTemplates: ResourceTemplateType[] }> {
    return { resourceTemplates: (await this.templates()).map(({ item }) => item) }
  }

  async listPrompts(): Promise<{ prompts: Prompt[] }> {
    const prompts = await this.prompts()
    return { prompts: prompts.map(({ server, item }) => ({ ...item, name: `${server}_${item.name}` })) }
  }

  resources(): Promise<Listed<Resource>[]> {
    return this.#list('resources/list', 'resources')
  }

  templates(): Promise<Listed<ResourceTemplateType>[]> {
    return this.#list('resources/templates/list', 'resourceTemplates')
  }

  prompts(): Promise<Listed<Prompt>[]> {
    return this.#list('prompts/list', 'prompts')
  }

  /** One failing server must not hide the others, so this fails only if all do. */
  async #list<T>(method: ForwardedMethod, field: string): Promise<Listed<T>[]> {
    const lists = (await this.#catalog.serversWith(method)).map(async (server) => {
      try {
        const result = await this.#request<Record<string, T[]>>(server, method, {})
        return result[field]!.map((item) => ({ server, item }))
      } catch (error) {
        if ((error as ProtocolError).code === ProtocolErrorCode.MethodNotFound) return []
        throw error
      }
    })
    const answered = (await Promise.allSettled(lists)).filter((outcome) => outcome.status === 'fulfilled')
    return answered.length > 0 ? answered.flatMap(({ value }) => value) : (lists[0] ?? [])
  }

  async #request<T>(server: string, method: ForwardedMethod, params: object): Promise<T> {
    const options = { ...requestOptionsOf(this.#context, method), idempotent: true, timeout: LIST_TIMEOUT_MS }
    try {
      return (await withFailover(() => this.#catalog.agent().request(server, params, options))).data
    } catch (error) {
      throw toProtocolError(error)
    }
  }
}
