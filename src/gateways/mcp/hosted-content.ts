/** Serves the resources and prompts of hosted MCP servers. */

import {
  type CompleteRequestParams,
  type CompleteResult,
  type GetPromptRequestParams,
  type GetPromptResult,
  type Prompt,
  ProtocolError,
  ProtocolErrorCode,
  type ReadResourceResult,
  type Resource,
  ResourceNotFoundError,
  type ResourceTemplateType,
  type ServerContext,
  UriTemplate
} from '@modelcontextprotocol/server'
import type { Catalog } from './catalog.ts'
import type { ForwardedMethod } from './conventions.ts'
import { requestOptionsOf, toProtocolError, withFailover } from './mesh-requests.ts'

const LIST_TIMEOUT_MS = 10_000
/** The codes for a missing resource in the 2025 and 2026 revisions. */
const NOT_FOUND: readonly number[] = [-32002, ProtocolErrorCode.InvalidParams]

interface Listed<T> {
  readonly server: string
  readonly item: T
}

/** Merges the resources and prompts of the exposed hosted servers, for one MCP request. */
export class HostedContent {
  readonly #catalog: Catalog
  readonly #context: ServerContext

  constructor(catalog: Catalog, context: ServerContext) {
    this.#catalog = catalog
    this.#context = context
  }

  async listResources(): Promise<{ resources: Resource[] }> {
    const byUri = Map.groupBy(await this.#resources(), ({ item }) => item.uri)
    return { resources: Array.from(byUri.values(), ([first]) => first!.item) }
  }

  async listTemplates(): Promise<{ resourceTemplates: ResourceTemplateType[] }> {
    return { resourceTemplates: (await this.#templates()).map(({ item }) => item) }
  }

  async listPrompts(): Promise<{ prompts: Prompt[] }> {
    const prompts = await this.#list<Prompt>('prompts/list', 'prompts')
    return { prompts: prompts.map(({ server, item }) => ({ ...item, name: `${server}_${item.name}` })) }
  }

  async readResource(uri: string): Promise<ReadResourceResult> {
    const server = await this.#ownerOf(uri)
    // The server's cache hints are dropped, because the answer here depends on the caller's rights.
    const { contents } = await this.#request<ReadResourceResult>(server, 'resources/read', { uri }).catch(
      (error: ProtocolError) => {
        throw NOT_FOUND.includes(error.code) ? new ResourceNotFoundError(uri, error.message) : error
      }
    )
    return { contents }
  }

  async getPrompt(params: GetPromptRequestParams): Promise<GetPromptResult> {
    const { server, item: name } = await this.#findPrompt(params.name)
    return this.#request(server, 'prompts/get', { name, arguments: params.arguments })
  }

  async complete({ ref, argument, context }: CompleteRequestParams): Promise<CompleteResult> {
    const { server, item: name } =
      ref.type === 'ref/prompt' ? await this.#findPrompt(ref.name) : { server: await this.#ownerOf(ref.uri) }
    const capable = await this.#catalog.serversWith('completion/complete')
    if (!capable.includes(server)) return { completion: { values: [] } }
    return this.#request(server, 'completion/complete', { ref: { ...ref, name }, argument, context })
  }

  async #findPrompt(name: string): Promise<Listed<string>> {
    let servers = (await this.#catalog.serversWith('prompts/get')).filter((server) => name.startsWith(`${server}_`))
    if (servers.length > 1) {
      const prompts = await this.#list<Prompt>('prompts/list', 'prompts')
      servers = prompts.filter(({ server, item }) => `${server}_${item.name}` === name).map(({ server }) => server)
    }
    const [server] = servers
    if (server === undefined) throw new ProtocolError(ProtocolErrorCode.InvalidParams, `Unknown prompt "${name}".`)
    return { server, item: name.slice(server.length + 1) }
  }

  /** Chooses one server. Trying each in turn would disclose the URI to unrelated servers. */
  async #ownerOf(uri: string): Promise<string> {
    const servers = await this.#catalog.serversWith('resources/read')
    if (servers.length === 1) return servers[0]!
    const [resources, templates] = await Promise.all([this.#resources(), this.#templates()])
    const owner =
      resources.find(({ item }) => item.uri === uri) ?? templates.find(({ item }) => fits(item.uriTemplate, uri))
    if (owner === undefined) throw new ResourceNotFoundError(uri)
    return owner.server
  }

  #resources(): Promise<Listed<Resource>[]> {
    return this.#list('resources/list', 'resources')
  }

  #templates(): Promise<Listed<ResourceTemplateType>[]> {
    return this.#list('resources/templates/list', 'resourceTemplates')
  }

  /** One failing server must not hide the others, so this fails only if all do. */
  async #list<T>(method: ForwardedMethod, field: string): Promise<Listed<T>[]> {
    const lists = (await this.#catalog.serversWith(method)).map(async (server) => {
      try {
        const result = await this.#request<Record<string, T[]>>(server, method, {}, LIST_TIMEOUT_MS)
        return result[field]!.map((item) => ({ server, item }))
      } catch (error) {
        if ((error as ProtocolError).code === ProtocolErrorCode.MethodNotFound) return []
        throw error
      }
    })
    const answered = (await Promise.allSettled(lists)).filter((outcome) => outcome.status === 'fulfilled')
    return answered.length > 0 ? answered.flatMap(({ value }) => value) : (lists[0] ?? [])
  }

  async #request<T>(server: string, method: ForwardedMethod, params: object, timeout = Infinity): Promise<T> {
    const options = { ...requestOptionsOf(this.#context, method), idempotent: true, timeout }
    try {
      return (await withFailover(() => this.#catalog.agent().request(server, params, options))).data
    } catch (error) {
      throw toProtocolError(error)
    }
  }
}

function fits(template: string, uri: string): boolean {
  try {
    return template === uri || new UriTemplate(template).match(uri) !== null
  } catch {
    return false
  }
}
