/** Routes the requests for a resource or a prompt to its hosted server. */

import { ProtocolError, ProtocolErrorCode, ResourceNotFoundError, UriTemplate } from '@modelcontextprotocol/server'
import { propertyOf } from '../../../protocols/errors.ts'
import { isJsonObject } from '../json-values.ts'
import type { Catalog } from './catalog.ts'
import type { ClientSession } from './client-session.ts'
import type { ForwardedMethod } from './conventions.ts'
import type { ClientChannel, HostedCalls } from './hosted-calls.ts'
import type { HostedLists, Listed } from './hosted-lists.ts'
import { stringIn } from './mesh-requests.ts'
import { type ClientProfile, type JsonObject, type Outcome, parseHandle } from './relay/frames.ts'

const LEGACY_NOT_FOUND = -32_002

interface Owner {
  readonly agent: string
  readonly peer?: string
}

/** Serves one MCP request. */
export class HostedContent {
  readonly #catalog: Catalog
  readonly #hosted: HostedCalls
  readonly #lists: HostedLists

  constructor(catalog: Catalog, hosted: HostedCalls, lists: HostedLists) {
    this.#catalog = catalog
    this.#hosted = hosted
    this.#lists = lists
  }

  async readResource(params: JsonObject, channel: ClientChannel): Promise<Outcome> {
    const uri = stringIn(params, 'uri')
    const owners = await this.#ownersOf('resources/read', uri, parseHandle(params.requestState)?.agent)
    const outcome = await firstResult(uri, owners, (owner) => this.#call(owner, 'resources/read', params, channel))
    if (!channel.profile.modern) return outcome
    if ('result' in outcome) {
      // The answer depends on the caller's rights, so no cache may share it.
      return outcome.result.cacheScope === undefined
        ? outcome
        : { result: { ...outcome.result, cacheScope: 'private' } }
    }
    if (outcome.error.code !== LEGACY_NOT_FOUND) return outcome
    return { error: { data: { uri }, ...outcome.error, code: ProtocolErrorCode.InvalidParams } }
  }

  async subscribe(params: JsonObject, session: ClientSession, profile: ClientProfile): Promise<Outcome> {
    const uri = stringIn(params, 'uri')
    const owners = await this.#ownersOf('resources/subscribe', uri)
    if (owners.length > 0) {
      return firstResult(uri, owners, ({ agent }) => session.subscribe(agent, params, profile, profile.modern))
    }
    return { error: { code: ProtocolErrorCode.MethodNotFound, message: `No server offers subscriptions to "${uri}".` } }
  }

  async getPrompt(params: JsonObject, channel: ClientChannel): Promise<Outcome> {
    const { server: agent, item: name } = await this.#findPrompt(stringIn(params, 'name'))
    return this.#call({ agent }, 'prompts/get', { ...params, name }, channel)
  }

  async complete(params: JsonObject, channel: ClientChannel): Promise<Outcome> {
    const method = 'completion/complete'
    const ref = isJsonObject(params.ref) ? params.ref : {}
    const none = { result: { completion: { values: [] } } }
    if (ref.type === 'ref/prompt') {
      const { server: agent, item: name } = await this.#findPrompt(stringIn(ref, 'name'))
      if (!(await this.#catalog.serversWith(method)).includes(agent)) return none
      return this.#call({ agent }, method, { ...params, ref: { ...ref, name } }, channel)
    }
    const uri = stringIn(ref, 'uri')
    const owners = await this.#ownersOf(method, uri)
    return owners.length === 0 ? none : firstResult(uri, owners, (owner) => this.#call(owner, method, params, channel))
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

  /**
   * The servers to try, in order. A URI that no server lists may come from a link that another gateway relayed, or from
   * free text. Only then does it reach unrelated servers, those with the same scheme first.
   */
  async #ownersOf(method: ForwardedMethod, uri: string, continued?: string): Promise<Owner[]> {
    const [servers, readable] = await Promise.all(
      [method, 'resources/read' as const].map((each) => this.#catalog.serversWith(each))
    )
    const capable = (owners: Owner[]): Owner[] => owners.filter(({ agent }) => servers!.includes(agent))
    if (continued !== undefined && servers!.includes(continued)) return [{ agent: continued }]
    const link = this.#hosted.originOf(uri)
    if (new Set([...servers!, ...readable!]).size <= 1) return link ? capable([link]).concat(others(link)) : others()
    const lists = await Promise.all(
      [this.#lists.resources(), this.#lists.templates()].map((each) => each.catch(() => []))
    )
    const entries = lists.flat() as Listed<{ uri?: string; uriTemplate?: string }>[]
    const listed = entries.find(({ item }) => item.uri === uri || fits(item.uriTemplate, uri))
    const known: Owner[] = [
      ...(link ? [link] : []),
      ...(listed && listed.server !== link?.agent ? [{ agent: listed.server }] : [])
    ]
    if (listed !== undefined) return capable(known)
    const scheme = uri.slice(0, uri.indexOf(':') + 1)
    const hasScheme = ({ agent }: Owner): boolean =>
      entries.some(({ server, item }) => server === agent && (item.uri ?? item.uriTemplate)?.startsWith(scheme))
    return [...capable(known), ...others(link).sort((a, b) => Number(hasScheme(b)) - Number(hasScheme(a)))]

    function others(except?: Owner): Owner[] {
      return servers!.filter((agent) => agent !== except?.agent).map((agent) => ({ agent }))
    }
  }

  #call({ agent, peer }: Owner, type: ForwardedMethod, params: JsonObject, channel: ClientChannel): Promise<Outcome> {
    return this.#hosted.call({ agent, peer, type, params, idempotent: true }, channel)
  }
}

/** If all servers fail, the first one's failure counts. */
async function firstResult(uri: string, owners: Owner[], ask: (owner: Owner) => Promise<Outcome>): Promise<Outcome> {
  let first: Promise<Outcome> | undefined
  for (const owner of owners) {
    const asked = ask(owner)
    first ??= asked
    const outcome = await asked.catch((error: unknown) => {
      if (propertyOf(error, 'code') === 'ERR_ABORTED') throw error
    })
    if (outcome && 'result' in outcome) return outcome
  }
  if (first === undefined) throw new ResourceNotFoundError(uri)
  return first
}

function fits(template: string | undefined, uri: string): boolean {
  try {
    return template !== undefined && (template === uri || new UriTemplate(template).match(uri) !== null)
  } catch {
    return false
  }
}
