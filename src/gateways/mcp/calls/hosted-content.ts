/** Routes the requests for a resource or a prompt to its hosted server. */

import { ProtocolErrorCode, ResourceNotFoundError } from '@modelcontextprotocol/server'
import { propertyOf } from '../../../../protocols/errors.ts'
import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { withDeadline } from '../../../base/deadline.ts'
import type { Clock } from '../../../base/ports.ts'
import { isJsonObject, mapValues } from '../../json-values.ts'
import { type Catalog, CONTESTED_MS, type Snapshot, serversWith } from '../catalog/catalog.ts'
import {
  candidatesFor,
  claimantsOf,
  mapUris,
  publicUri,
  qualify,
  type ServerResources,
  type ServerUri,
  unqualify
} from '../catalog/resource-owners.ts'
import { type ForwardedMethod, RESOURCE_LISTS } from '../conventions.ts'
import { invalidParams, stringIn } from '../mesh-requests.ts'
import { type ClientProfile, type JsonObject, type Outcome, parseHandle } from '../relay/frames.ts'
import type { ClientSession } from './client-session.ts'
import type { ClientChannel, HostedCalls } from './hosted-calls.ts'
import { HostedLists } from './hosted-lists.ts'
import { ListCache, NO_KEYS } from './list-cache.ts'

const LEGACY_NOT_FOUND = -32_002
/** How long lists may take if one of them already names the owner. Also the delay before the next candidate is asked. */
const GRACE_MS = 250
/** How long lists may take otherwise. */
const LIST_WAIT_MS = 2_000
const MAX_REMEMBERED = 256

type Owner = ServerUri & { readonly peer?: string | undefined }
type Ask = (owner: Owner, channel: ClientChannel) => Promise<Outcome>

/** Serves one caller. */
export class HostedContent {
  readonly #catalog: Catalog
  readonly #hosted: HostedCalls
  readonly #clock: Pick<Clock, 'after' | 'monotonic'>
  readonly #lists: ListCache
  /** The latest lists of each server. A server that restarts must not lose its URIs to another meanwhile. */
  readonly #remembered = new BoundedMap<string, ServerResources & { until: number }>(MAX_REMEMBERED)

  constructor(catalog: Catalog, hosted: HostedCalls, clock: Pick<Clock, 'after' | 'monotonic'>) {
    this.#catalog = catalog
    this.#hosted = hosted
    this.#clock = clock
    this.#lists = new ListCache(new HostedLists(catalog, hosted, {}), clock)
  }

  /** Returns a function that gives the URI under which clients see a server's resource. */
  async publicUris(waitMs: number = LIST_WAIT_MS): Promise<(server: string, uri: string, isLink?: boolean) => string> {
    const servers = await this.#resources(await this.#catalog.recent(), waitMs)
    const now = this.#clock.monotonic()
    for (const known of this.#remembered.values())
      if (known.until > now && !servers.some(({ name }) => name === known.name)) servers.push(known)
    return (server, uri, isLink = false) => publicUri(servers, server, uri, isLink)
  }

  /** Gives the URIs in a server's result their public forms. A read has already waited for the lists. */
  async present(server: string, outcome: Outcome, readUri?: string): Promise<Outcome> {
    const uris = new Set<string>()
    if ('result' in outcome) mapUris(outcome.result, (uri) => String(uri !== readUri && uris.add(uri)))
    if (!('result' in outcome) || uris.size === 0) return outcome
    const uriOf = await this.publicUris(readUri === undefined ? LIST_WAIT_MS : 0)
    return { result: mapUris(outcome.result, (uri) => (uris.has(uri) ? uriOf(server, uri, true) : uri)) }
  }

  async readResource(params: JsonObject, channel: ClientChannel): Promise<Outcome> {
    const uri = stringIn(params, 'uri')
    const parked = this.#hosted.parkedCallOf(params)
    const owners = parked
      ? [{ agent: parked.agent, uri: unqualify(parked.agent, uri) ?? uri }]
      : await this.#ownersOf('resources/read', uri, parseHandle(params.requestState)?.agent)
    const outcome = await this.#firstResult(uri, owners, channel, async (owner, hedged) => {
      const read = await this.#call(owner, 'resources/read', { ...params, uri: owner.uri }, hedged)
      if ('error' in read || owner.uri === uri) return this.present(owner.agent, read, uri)
      return { result: mapUris(read.result, (each) => qualify(owner.agent, each)) }
    })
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
    const ask = (owner: Owner): Promise<Outcome> => session.subscribe(owner, params, profile, profile.modern)
    // A session has one subscription per URI, so the servers are asked one after another.
    if (owners.length > 0) return this.#firstResult(uri, owners, undefined, ask)
    return { error: { code: ProtocolErrorCode.MethodNotFound, message: `No server offers subscriptions to "${uri}".` } }
  }

  async getPrompt(params: JsonObject, channel: ClientChannel): Promise<Outcome> {
    const full = stringIn(params, 'name')
    const parked = this.#hosted.parkedCallOf(params)
    const { agent, name } = parked ? promptOf(parked.agent, full) : await this.#findPrompt(full)
    const outcome = await this.#call({ agent }, 'prompts/get', { ...withOwnUris(agent, params), name }, channel)
    return this.present(agent, outcome)
  }

  async complete(params: JsonObject, channel: ClientChannel): Promise<Outcome> {
    const method = 'completion/complete'
    const ref = isJsonObject(params.ref) ? params.ref : {}
    const none = { result: { completion: { values: [] } } }
    if (ref.type === 'ref/prompt') {
      const { agent, name } = await this.#findPrompt(stringIn(ref, 'name'))
      if (!serversWith((await this.#catalog.recent()).agents, method).some((each) => each.name === agent)) return none
      return this.#call({ agent }, method, { ...params, ref: { ...ref, name } }, channel)
    }
    const uri = stringIn(ref, 'uri')
    const owners = await this.#ownersOf(method, uri)
    const ask: Ask = (owner, hedged) =>
      this.#call(owner, method, { ...params, ref: { ...ref, uri: owner.uri } }, hedged)
    return owners.length === 0 ? none : this.#firstResult(uri, owners, channel, ask)
  }

  /** Lists are needed only for servers with names such as `git` and `git_hub`. */
  async #findPrompt(full: string, waitMs: number = GRACE_MS): Promise<{ agent: string; name: string }> {
    const servers = serversWith((await this.#catalog.recent()).agents, 'prompts/get').filter(({ name }) =>
      full.startsWith(`${name}_`)
    )
    if (servers.length === 0) throw invalidParams(`Unknown prompt "${full}".`)
    const prompts = servers.map(({ name }) => promptOf(name, full))
    if (prompts.length === 1) return prompts[0]!
    const lists = await Promise.all(servers.map((server) => this.#lists.keys(server, 'prompts/list', waitMs)))
    const listed = prompts.find(({ name }, index) => lists[index]!.has(name))
    return listed ?? (waitMs === GRACE_MS ? this.#findPrompt(full, LIST_WAIT_MS) : prompts.at(-1)!)
  }

  /**
   * The servers to try, in order. A URI that no server claims may come from a link that another gateway relayed, or from
   * free text. Only then does it reach unrelated servers.
   */
  async #ownersOf(method: ForwardedMethod, uri: string, continued?: string): Promise<Owner[]> {
    const snapshot = await this.#catalog.recent()
    const capable = serversWith(snapshot.agents, method).map(({ name }) => name)
    const linker = this.#hosted.originOf(uri)?.agent
    let agents = capable.filter((agent) => agent === continued || unqualify(agent, uri) !== undefined)
    let servers: ServerResources[] = []
    for (const waitMs of [GRACE_MS, LIST_WAIT_MS]) {
      if (agents.length > 0) break
      servers = await this.#resources(snapshot, waitMs)
      agents = claimantsOf(servers, uri, linker)
    }
    agents =
      agents.length > 0 ? agents.filter((agent) => capable.includes(agent)) : candidatesFor(servers, uri, capable)
    return agents
      .sort((a, b) => Number(b === linker) - Number(a === linker))
      .map((agent) => {
        const own = unqualify(agent, uri) ?? uri
        const link = this.#hosted.originOf(own)
        return { agent, uri: own, peer: link?.agent === agent ? link.peer : undefined }
      })
  }

  /** A single server is not asked for its lists. */
  #resources({ resourceServers }: Snapshot, waitMs: number): Promise<ServerResources[]> {
    const methods = resourceServers.length > 1 ? RESOURCE_LISTS : []
    return Promise.all(
      resourceServers.map(async ({ agent, ...known }) => {
        const lists = await Promise.all(methods.map((method) => this.#lists.keys(agent, method, waitMs)))
        const server = { ...known, name: agent.name, uris: lists[0] ?? NO_KEYS, templates: lists[1] ?? NO_KEYS }
        if (lists.length > 0)
          this.#remembered.touch(agent.name, { ...server, until: this.#clock.monotonic() + CONTESTED_MS })
        return server
      })
    )
  }

  #call(
    { agent, peer }: Omit<Owner, 'uri'>,
    type: ForwardedMethod,
    params: JsonObject,
    channel: ClientChannel
  ): Promise<Outcome> {
    return this.#hosted.call({ agent, peer, type, params, idempotent: true }, channel)
  }

  /**
   * With a channel, these are hedged requests: a slow server is overtaken, unless it linked the URI. If all servers fail,
   * the first one's failure counts.
   */
  async #firstResult(uri: string, owners: Owner[], channel: ClientChannel | undefined, ask: Ask): Promise<Outcome> {
    const ended = new AbortController()
    const hedged = channel && { ...channel, signal: AbortSignal.any([channel.signal, ended.signal]) }
    const asked: Promise<Outcome>[] = []
    const succeeded = async (each: Promise<Outcome>): Promise<Outcome> =>
      'result' in (await each) ? each : Promise.reject()
    for (const owner of owners) {
      asked.push(ask(owner, hedged!))
      const bounds = hedged && owner.peer === undefined && owner !== owners.at(-1) ? { timeout: GRACE_MS } : undefined
      const outcome = await withDeadline(Promise.any(asked.map(succeeded)), this.#clock, bounds).catch(({ errors }) => {
        if (propertyOf(errors?.at(-1), 'code') === 'ERR_ABORTED') throw errors.at(-1)
      })
      if (!outcome) continue
      ended.abort()
      return outcome
    }
    return asked[0] ?? Promise.reject(new ResourceNotFoundError(uri))
  }
}

/** Removes the server's prefix from the listed name of a prompt. */
function promptOf(agent: string, full: string): { agent: string; name: string } {
  return { agent, name: full.slice(agent.length + 1) }
}

/** Restores the server's own URIs, which a model may have copied from a link into the arguments. */
export function withOwnUris(server: string, params: JsonObject): JsonObject {
  if (!isJsonObject(params.arguments)) return params
  const own = (value: unknown): unknown => (typeof value === 'string' ? (unqualify(server, value) ?? value) : value)
  return { ...params, arguments: mapValues(params.arguments, own) }
}
