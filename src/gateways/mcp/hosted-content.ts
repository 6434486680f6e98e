/** Serves the resources and prompts of hosted MCP servers. */

import {
  type CompleteRequestParams,
  type CompleteResult,
  type GetPromptRequestParams,
  type GetPromptResult,
  ProtocolError,
  ProtocolErrorCode,
  type ReadResourceResult,
  ResourceNotFoundError,
  type ServerContext,
  UriTemplate
} from '@modelcontextprotocol/server'
import type { Catalog } from './catalog.ts'
import type { ForwardedMethod } from './conventions.ts'
import { HostedLists, type Listed } from './hosted-lists.ts'
import { requestOptionsOf, toProtocolError, withFailover } from './mesh-requests.ts'

/** The codes for a missing resource in the 2025 and 2026 revisions. */
const NOT_FOUND: readonly number[] = [-32002, ProtocolErrorCode.InvalidParams]

/** Routes one MCP request for a resource or a prompt to its hosted server. */
export class HostedContent {
  readonly #catalog: Catalog
  readonly #context: ServerContext
  readonly #lists: HostedLists

  constructor(catalog: Catalog, context: ServerContext) {
    this.#catalog = catalog
    this.#context = context
    this.#lists = new HostedLists(catalog, context)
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
      const prompts = await this.#lists.prompts()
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
    const [resources, templates] = await Promise.all([this.#lists.resources(), this.#lists.templates()])
    const owner =
      resources.find(({ item }) => item.uri === uri) ?? templates.find(({ item }) => fits(item.uriTemplate, uri))
    if (owner === undefined) throw new ResourceNotFoundError(uri)
    return owner.server
  }

  async #request<T>(server: string, method: ForwardedMethod, params: object): Promise<T> {
    const options = { ...requestOptionsOf(this.#context, method), idempotent: true }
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
